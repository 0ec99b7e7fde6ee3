package middleware

import (
	"net/http"
	"net/netip"

	"github.com/jatah-io/jatah/internal/lib/web"
)

const preflightHeader = "Access-Control-Request-Method"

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
	return !web.ForgedPreflight(q.Header)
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
