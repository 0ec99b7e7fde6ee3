package middleware

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

const (
	preflightHeader = "Access-Control-Request-Method"
	allowOrigin     = "Access-Control-Allow-Origin"
	exposeHeaders   = "Access-Control-Expose-Headers"
)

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

// exposed is shared by all responses and never changed.
var exposed = []string{"Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, " +
	"X-RateLimit-Reset, RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset"}

// expose lets a page of another origin read the rate limit headers, if the page may read the response at all.
func (q *Request) expose(head http.Header) {
	if len(q.Header["Origin"]) == 0 {
		return
	}
	if lines := head[exposeHeaders]; len(lines) == 0 {
		head[exposeHeaders] = exposed
	} else if !slices.Contains(lines, exposed[0]) {
		head[exposeHeaders] = slices.Concat(lines, exposed)
	}
}

// shareDenial lets a page of another origin read a denial, which the application's CORS handler never sees.
// Browsers accept "*" only for requests without cookies, so no site learns anything about a visitor's session.
// If a CORS handler around the middleware has already decided, its decision stays.
func (q *Request) shareDenial(head http.Header) {
	if len(q.Header["Origin"]) == 0 || len(head[allowOrigin]) > 0 {
		return
	}
	if !slices.ContainsFunc(head["Vary"], func(line string) bool { return strings.Contains(line, "Origin") }) {
		head.Set(allowOrigin, "*")
	}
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
