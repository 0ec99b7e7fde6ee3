package middleware

import (
	"net/http"
	"net/netip"
	"slices"
)

const preflightHeader = "Access-Control-Request-Method"

// neverInPreflight lists headers that no browser puts into a preflight. They could make a handler do real work.
var neverInPreflight = []string{"Authorization", "Cookie", "X-Api-Key", "Content-Type", "Upgrade"}

// preflight reports whether the request is a CORS preflight as a browser sends it: without credentials or a body.
func (q *Request) preflight() bool {
	if q.Method != http.MethodOptions || q.Header.Get(preflightHeader) == "" || q.Header.Get("Origin") == "" {
		return false
	}
	length := q.Header.Get("Content-Length")
	declaresBody := length != "" && length != "0"
	sendsBody := q.HTTP != nil && q.HTTP.ContentLength != 0
	if q.Account != "" || declaresBody || sendsBody {
		return false
	}
	if len(q.methodOverrides()) > 0 {
		return false
	}
	return !slices.ContainsFunc(neverInPreflight, func(name string) bool { return len(q.Header[name]) > 0 })
}

// mayBeCredential reports whether a header in a key may be something like an API key. The headers that a browser adds
// to every request are not, and neither is an address that a proxy adds.
func mayBeCredential(name, value string) bool {
	switch name {
	case "Host", "X-Forwarded-Host", "X-Forwarded-For", "Origin", "Referer", "User-Agent", "Accept-Language":
		return false
	}
	_, err := netip.ParseAddr(value)
	return err != nil
}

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
