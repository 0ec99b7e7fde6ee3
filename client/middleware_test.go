package client_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/client"
)

func TestMiddlewareFailsClosedWithoutSockets(t *testing.T) {
	for errno, want := range map[error]int{syscall.ECONNREFUSED: 200, syscall.EMFILE: 503} {
		pool := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: errno}
		}}
		c, err := client.New(client.Config{Addrs: []string{"a:1"}, HTTP: &http.Client{Transport: pool}})
		if err != nil {
			t.Fatal(err)
		}
		handler := c.Limiter("api").Middleware(client.MiddlewareConfig{
			Key:      func(*http.Request) client.Key { return client.Key{"u"} },
			FailOpen: true,
		})(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		if w.Code != want {
			t.Errorf("%v: got status %d, want %d", errno, w.Code, want)
		}
	}
}
