package frameworks_test

import (
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	chimiddleware "github.com/go-chi/chi/v5/middleware"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// The shop is one application, written in each framework as that framework's users would. This file has the version for
// net/http, which shows the routes.
var shops = map[string]openShop{"http": httpShop, "gin": ginShop, "Echo": echoShop, "Fiber": fiberShop}

// openShop starts a shop on loopback, and stops it when the test ends.
type openShop func(t *testing.T, cfg shopConfig) shop

type shop struct {
	url    string
	client *http.Client
}

type shopConfig struct {
	stack            []layer
	api              *jatah.Limiter
	rules, wideRules *middleware.RuleSet // rules is nil if the shop is to call Limit with api
	tls              bool
}

// A layer is a kind of middleware. Each framework uses its own.
type layer int

const (
	ourLimit  layer = iota
	wideLimit       // the same rule, with a limit that nobody reaches
	recovery
	redirects // sends the client to the login after errSignedOut
	timeouts
	files // serves assets, and the page for all paths without a route
	compression
)

const (
	formMemory = 1024
	patience   = 5 * time.Millisecond
)

var (
	page         = strings.Repeat("<p>Welcome to the shop.</p>\n", 100)
	assets       = fstest.MapFS{"index.html": {Data: []byte(page)}, "app.js": {Data: []byte(page)}}
	userField    = middleware.Body("user")
	errSignedOut = errors.New("signed out") // only the application's error handler knows that this is a 401
)

// verdictOf returns the key and the user that the middleware has found.
func verdictOf(ctx context.Context) string {
	if v := middleware.FromContext(ctx); v != nil {
		return v.Takes[0].Key + " " + userField.Value(ctx)
	}
	return "no verdict"
}

// changeHeaders replaces the remaining tokens, or removes all rate limit headers.
func changeHeaders(remaining string, set func(name, value string), remove func(name string)) {
	if remaining != "" {
		set("X-RateLimit-Remaining", remaining)
		return
	}
	for name := range strings.FieldsSeq(
		"RateLimit RateLimit-Policy X-RateLimit-Limit X-RateLimit-Remaining X-RateLimit-Reset") {
		remove(name)
	}
}

// mounted has the handlers that all frameworks mount as they are, like the generated code of an RPC library.
var mounted = map[string]http.HandlerFunc{
	"/connect": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		_, _ = io.WriteString(w, `{"code":"`+r.URL.Query().Get("code")+`","message":"no"}`)
	},
	"/grpc-web": func(w http.ResponseWriter, r *http.Request) {
		const trailerFrame = 0x80
		trailer := "grpc-status: " + r.URL.Query().Get("code") + "\r\n"
		w.Header().Set("Content-Type", "application/grpc-web+proto")
		_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{trailerFrame}, uint32(len(trailer))), trailer...))
	},
	"/cors": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		w.Header().Set("Access-Control-Allow-Methods", "GET")
		w.WriteHeader(http.StatusNoContent)
	},
}

// backend starts the server behind /proxy, which sends the page with the status in the query.
func backend(t *testing.T) *url.URL {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status, err := strconv.Atoi(r.URL.Query().Get("status")); err == nil {
			w.WriteHeader(status)
		}
		_, _ = io.WriteString(w, page)
	}))
	t.Cleanup(server.Close)
	return &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
}

// serveShop serves a handler.
func serveShop(t *testing.T, cfg shopConfig, h http.Handler) shop {
	server := httptest.NewUnstartedServer(h)
	if cfg.tls {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	return shopAt(server.URL, server.Client())
}

func shopAt(address string, client *http.Client) shop {
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client.Transport.(*http.Transport).MaxConnsPerHost = 1
	return shop{address, client}
}

func httpShop(t *testing.T, cfg shopConfig) shop {
	mux := http.NewServeMux()
	for path, h := range mounted {
		mux.Handle(path, h)
	}
	mux.Handle("/proxy", httputil.NewSingleHostReverseProxy(backend(t)))
	route := func(path string, text func(w http.ResponseWriter, r *http.Request) string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			_, _ = io.WriteString(w, text(w, r))
		})
	}
	route("/page", func(http.ResponseWriter, *http.Request) string { return page })
	route("/panic", func(http.ResponseWriter, *http.Request) string { panic("broken") })
	route("/verdict", func(_ http.ResponseWriter, r *http.Request) string { return verdictOf(r.Context()) })
	route("/stream", func(w http.ResponseWriter, _ *http.Request) string {
		_ = http.NewResponseController(w).Flush()
		return page
	})
	route("/headers", func(w http.ResponseWriter, r *http.Request) string {
		changeHeaders(r.FormValue("limit"), w.Header().Set, w.Header().Del)
		return ""
	})
	route("/upload", func(_ http.ResponseWriter, r *http.Request) string {
		if err := r.ParseMultipartForm(formMemory); err != nil {
			return err.Error()
		}
		return strconv.FormatInt(r.MultipartForm.File["file"][0].Size, 10)
	})
	route("/echo", func(_ http.ResponseWriter, r *http.Request) string {
		body, _ := io.ReadAll(r.Body)
		return string(body)
	})
	route("/login", func(_ http.ResponseWriter, r *http.Request) string {
		if r.FormValue("password") == "right" {
			middleware.ReportSuccess(r.Context())
		}
		return page
	})
	mux.HandleFunc("/forbidden", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	mux.HandleFunc("/slow", func(http.ResponseWriter, *http.Request) { <-t.Context().Done() })
	mux.HandleFunc("/error", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, errSignedOut.Error(), http.StatusUnauthorized)
	})

	var h http.Handler = mux
	for _, l := range slices.Backward(cfg.stack) {
		h = httpLayer(l, cfg, mux, h)
	}
	return serveShop(t, cfg, h)
}

func httpLayer(l layer, cfg shopConfig, mux *http.ServeMux, next http.Handler) http.Handler {
	switch l {
	case ourLimit:
		if cfg.rules == nil {
			return middleware.Limit(cfg.api, middleware.ByIP)(next)
		}
		return cfg.rules.Middleware(next)
	case wideLimit:
		return cfg.wideRules.Middleware(next)
	case recovery:
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer func() {
				if recover() != nil {
					w.WriteHeader(http.StatusInternalServerError)
				}
			}()
			next.ServeHTTP(w, r)
		})
	case redirects:
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(redirecting{w}, r) })
	case timeouts:
		return http.TimeoutHandler(next, patience, "")
	case files:
		mux.HandleFunc("/", serveAsset)
		return next
	}
	return chimiddleware.Compress(gzip.DefaultCompression)(next)
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Path[1:]
	if _, err := fs.Stat(assets, name); err != nil {
		name = "index.html"
	}
	http.ServeFileFS(w, r, assets, name)
}

// redirecting turns a 401 into a redirect, because a handler of net/http returns no error.
type redirecting struct{ http.ResponseWriter }

func (w redirecting) WriteHeader(status int) {
	if status == http.StatusUnauthorized {
		w.Header().Set("Location", "/login")
		status = http.StatusSeeOther
	}
	w.ResponseWriter.WriteHeader(status)
}
