package measure

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
)

// Serve sends b.N requests from 1,000 addresses through the middleware limit to an empty handler. If allowed is set,
// all must reach the handler. Otherwise all must get the status 429.
func Serve(b *testing.B, limit func(http.Handler) http.Handler, allowed bool) {
	Traffic{}.Serve(b, limit, allowed)
}

// Traffic describes the requests of a benchmark. Each field has a default.
type Traffic struct {
	Addresses int
	Target    string
	Header    http.Header
}

// Serve is the function [Serve] for this traffic.
func (t Traffic) Serve(b *testing.B, limit func(http.Handler) http.Handler, allowed bool) {
	applicationData := make([]byte, 8<<20) // without it, the garbage collector would run unusually often
	defer runtime.KeepAlive(applicationData)
	requests := make([]*http.Request, cmp.Or(t.Addresses, 1000))
	for i := range requests {
		requests[i] = httptest.NewRequest(http.MethodGet, cmp.Or(t.Target, "/v1/items/7"), nil)
		maps.Copy(requests[i].Header, t.Header)
		requests[i].RemoteAddr = fmt.Sprintf("198.18.%d.%d:4000", i/250, i%250)
	}
	served, w := false, new(httptest.ResponseRecorder) // keeps the first status, and no body
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }))
	send := func(i int) bool {
		clear(w.Header())
		served = false
		handler.ServeHTTP(w, requests[i%len(requests)])
		return served == allowed && (served || w.Code == http.StatusTooManyRequests)
	}
	for i := range max(16_000, 2*len(requests)) {
		send(i) // warms up, and spends the limit that is to deny
	}
	Run(b, 1, send)
}
