package measure

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
)

// Serve sends b.N requests from 1,000 addresses through the middleware limit to an empty handler. If allowed is set,
// all must reach the handler. Otherwise all must get the status 429.
func Serve(b *testing.B, limit func(http.Handler) http.Handler, allowed bool) {
	applicationData := make([]byte, 8<<20) // without it, the garbage collector would run unusually often
	defer runtime.KeepAlive(applicationData)
	requests := make([]*http.Request, 1000)
	for i := range requests {
		requests[i] = httptest.NewRequest(http.MethodGet, "/v1/items/7", nil)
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
	for i := range 16 * len(requests) {
		send(i) // warms up, and spends the limit that is to deny
	}
	Run(b, 1, send)
}
