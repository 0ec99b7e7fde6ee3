package dashboard

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"path"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/web/problems"
	"github.com/jatah-io/jatah/server/internal/uplot"
)

//go:embed assets
var embedded embed.FS

// The paths that a Handler answers, as patterns of http.ServeMux.
const (
	Page    = "/{$}"                  // the page: no data
	Assets  = "/dashboard/{file}"     // scripts and styles: no data
	Stream  = "/v1/dashboard/stream"  // frames as server-sent events: ?scope=node|cluster &find= &limit=
	History = "/v1/dashboard/history" // of one limit, or of all: ?scope= &limit=
)

// policy is the Content-Security-Policy. It lets the page load only from this server.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// asset is one file of the page.
type asset struct {
	kind, tag string
	body      []byte
}

// Handler serves the page and its data. Use [New]; it is safe for concurrent use.
type Handler struct {
	node    *jatah.Node
	sampler *sampler
	mux     *http.ServeMux
	assets  map[string]asset
	slots   chan struct{}
	closed  chan struct{}
	close   sync.Once
}

// New makes the handler for a node and begins to sample its counters. Close it before the node.
//
// The handler answers GET and HEAD for [Page], [Assets], [Stream] and [History]. To show and change keys, the page also
// needs package httpapi at the same address.
func New(node *jatah.Node) *Handler {
	h := &Handler{node: node, sampler: newSampler(node), mux: http.NewServeMux(), assets: readAssets(),
		slots: make(chan struct{}, maxStreams), closed: make(chan struct{})}
	h.mux.HandleFunc("GET "+Page, func(w http.ResponseWriter, r *http.Request) { h.asset(w, r, "index.html") })
	h.mux.HandleFunc("GET "+Assets, func(w http.ResponseWriter, r *http.Request) { h.asset(w, r, r.PathValue("file")) })
	h.mux.HandleFunc("GET "+Stream, uncached(h.stream))
	h.mux.HandleFunc("GET "+History, uncached(h.history))
	h.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { notFound(w) })
	return h
}

// Close ends all streams and the sampling. Open streams would delay a server's shutdown, so register it with
// srv.RegisterOnShutdown(h.Close). It is safe to call twice.
func (h *Handler) Close() {
	h.close.Do(func() { close(h.closed) })
	h.sampler.stop()
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// readAssets reads the embedded files and computes their ETags.
func readAssets() map[string]asset {
	kinds := map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8",
		".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml", ".txt": "text/plain; charset=utf-8"}
	bodies := map[string][]byte{"uplot.js": []byte(uplot.Script), "uplot.css": []byte(uplot.Style),
		"uplot-license.txt": []byte(uplot.License)}
	files, err := fs.ReadDir(embedded, "assets")
	if err != nil {
		panic(err) // Embedded files are always readable.
	}
	for _, f := range files {
		body, err := embedded.ReadFile("assets/" + f.Name())
		if err != nil {
			panic(err)
		}
		bodies[f.Name()] = body
	}
	all := map[string]asset{}
	for name, body := range bodies {
		sum := sha256.Sum256(body)
		tag := `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
		all[name] = asset{kind: kinds[path.Ext(name)], tag: tag, body: body}
	}
	return all
}

// asset serves one file. Browsers must revalidate it, so they get the new page after an upgrade.
func (h *Handler) asset(w http.ResponseWriter, r *http.Request, name string) {
	a, ok := h.assets[name]
	misplacedPage := name == "index.html" && r.URL.Path != "/" // the page has one address
	if !ok || misplacedPage {
		notFound(w)
		return
	}
	head := w.Header()
	setSecurityHeaders(head)
	head.Set("Content-Type", a.kind)
	head.Set("Content-Security-Policy", policy)
	head.Set("Cross-Origin-Opener-Policy", "same-origin")
	head.Set("Cache-Control", "no-cache")
	head.Set("ETag", a.tag)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(a.body))
}

func setSecurityHeaders(head http.Header) {
	head.Set("X-Content-Type-Options", "nosniff")
	head.Set("Referrer-Policy", "no-referrer")
	head.Set("Cross-Origin-Resource-Policy", "same-origin")
}

// uncached wraps a handler whose responses must not be cached.
func uncached(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		w.Header().Set("Cache-Control", "no-store")
		serve(w, r)
	}
}

func notFound(w http.ResponseWriter) {
	writeProblem(w, "unknown-path", http.StatusNotFound, "Page not found; the dashboard is at /.")
}

func writeProblem(w http.ResponseWriter, slug string, status int, detail string) {
	w.Header().Set("Content-Type", problems.ContentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	// An error means that the client is gone.
	_, _ = w.Write(append(problems.Append(nil, slug, status, detail), "}\n"...))
}
