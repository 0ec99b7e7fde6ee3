package web

import (
	"net/http"
	"slices"
)

// neverInPreflight lists headers that no browser puts into a preflight. They could make a handler do real work.
var neverInPreflight = []string{"Authorization", "Cookie", "X-Api-Key", "Content-Type", "Upgrade"}

// ForgedPreflight reports whether a request that claims to be a preflight has a header that no browser would send with
// one.
func ForgedPreflight(head http.Header) bool {
	return slices.ContainsFunc(neverInPreflight, func(name string) bool { return len(head[name]) > 0 })
}

// Bodyless drops the body of the response to a free preflight. Browsers never read that body. A client that forges a
// preflight gets no content from a handler that ignores the method.
type Bodyless struct {
	http.ResponseWriter
	started bool
}

// WriteHeader removes Content-Length, which would promise a body.
func (b *Bodyless) WriteHeader(status int) {
	b.started = b.started || status >= http.StatusOK
	b.Header().Del("Content-Length")
	b.ResponseWriter.WriteHeader(status)
}

func (b *Bodyless) Write(p []byte) (int, error) {
	if !b.started {
		b.WriteHeader(http.StatusOK)
	}
	return len(p), nil
}

// Flush sends the headers.
func (b *Bodyless) Flush() {
	_, _ = b.Write(nil)
	_ = http.NewResponseController(b.ResponseWriter).Flush() // http.Flusher reports no errors
}

func (b *Bodyless) Unwrap() http.ResponseWriter { return b.ResponseWriter }
