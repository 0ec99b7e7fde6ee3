package web

import (
	"net/http"
	"slices"
	"strings"
)

// neverInPreflight lists headers that no browser puts into a preflight. They could make a handler do real work.
var neverInPreflight = []string{"Authorization", "Cookie", "X-Api-Key", "Content-Type", "Upgrade"}

// ForgedPreflight reports whether a request that claims to be a preflight has a header that no browser would send with
// one.
func ForgedPreflight(head http.Header) bool {
	return slices.ContainsFunc(neverInPreflight, func(name string) bool { return len(head[name]) > 0 })
}

// MethodOverrides lists the headers with which some frameworks let a client replace the method.
var MethodOverrides = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}

// Dashed gives one name to the headers that are the same to an application behind CGI, PHP or WSGI.
var Dashed = strings.NewReplacer("_", "-", ".", "-")

// maxPreflightBody is the longest body of a CORS handler's answer. Some write "OK". Without this bound, a handler that
// sets CORS headers on all responses would do its work for free.
const maxPreflightBody = 16

// AnswersPreflight reports whether a response comes from a CORS handler or a router, and not from a handler that has
// ignored the method and done its real work. Access-Control-Allow-Origin is no sign, because many applications add it
// to all responses. A CORS handler that refuses the origin sends only Vary. A router sends Allow, with any body.
func AnswersPreflight(status int, head http.Header, bytes int64) bool {
	allows := len(head["Access-Control-Allow-Methods"])+len(head["Access-Control-Allow-Headers"]) > 0
	varies := strings.Contains(strings.ToLower(strings.Join(head["Vary"], ",")), "access-control-request-")
	fromCORSHandler := bytes <= maxPreflightBody && (allows || varies)
	return status < http.StatusMultipleChoices && (fromCORSHandler || len(head["Allow"]) > 0)
}

// Bodyless drops the body of the response to a free preflight. Browsers never read that body. A client that forges a
// preflight gets no content from a handler that ignores the method.
type Bodyless struct {
	http.ResponseWriter
	Status  int   // 0 until the response has begun
	Dropped int64 // bytes
}

// WriteHeader removes Content-Length, which would promise a body.
func (b *Bodyless) WriteHeader(status int) {
	if b.Status == 0 && status >= http.StatusOK {
		b.Status = status
	}
	b.Header().Del("Content-Length")
	b.ResponseWriter.WriteHeader(status)
}

func (b *Bodyless) Write(p []byte) (int, error) {
	if b.Status == 0 {
		b.WriteHeader(http.StatusOK)
	}
	b.Dropped += int64(len(p))
	return len(p), nil
}

// Flush sends the headers.
func (b *Bodyless) Flush() {
	_, _ = b.Write(nil)
	_ = http.NewResponseController(b.ResponseWriter).Flush() // http.Flusher reports no errors
}

func (b *Bodyless) Unwrap() http.ResponseWriter { return b.ResponseWriter }
