package client

import (
	"net/http"
	"strings"
	"time"
)

// The limit for the preflights of one address, as in the embedded middleware.
const (
	preflightBurst    = 100
	preflightInterval = time.Second / 50
)

// isPreflight reports whether a request is a CORS preflight as a browser sends it. Credentials, a body or a method
// override could make a handler do real work, so a request with any of them counts.
func isPreflight(r *http.Request) bool {
	asks := r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
	if !asks || r.Header.Get("Origin") == "" || r.ContentLength != 0 || r.URL.Query().Has("_method") {
		return false
	}
	for name := range r.Header {
		switch http.CanonicalHeaderKey(dashed.Replace(name)) {
		case "Authorization", "Cookie", "X-Api-Key", "Content-Type", "Upgrade",
			"X-Http-Method-Override", "X-Http-Method", "X-Method-Override":
			return false
		}
	}
	return true
}

// dashed gives one name to the headers that are the same to an application behind CGI, PHP or WSGI.
var dashed = strings.NewReplacer("_", "-", ".", "-")

// bodyless drops the body of the response to a free preflight. Browsers never read that body. A client that forges a
// preflight gets no content from a handler that ignores the method.
type bodyless struct {
	http.ResponseWriter
	started bool
}

func (b *bodyless) WriteHeader(status int) {
	b.started = b.started || status >= http.StatusOK
	b.Header().Del("Content-Length")
	b.ResponseWriter.WriteHeader(status)
}

func (b *bodyless) Write(p []byte) (int, error) {
	if !b.started {
		b.WriteHeader(http.StatusOK)
	}
	return len(p), nil
}

func (b *bodyless) Flush() {
	_, _ = b.Write(nil)
	_ = http.NewResponseController(b.ResponseWriter).Flush() // http.Flusher reports no errors
}

func (b *bodyless) Unwrap() http.ResponseWriter { return b.ResponseWriter }
