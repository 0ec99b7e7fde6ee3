package client_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// failingOpen returns a function that sends a request through middleware with FailOpen, and returns the status.
func failingOpen(t *testing.T, c *client.Client) func() int {
	handler := c.Limiter("api").Middleware(client.MiddlewareConfig{
		Key:      func(*http.Request) client.Key { return client.Key{"u"} },
		FailOpen: true,
	})(yes)
	return func() int {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		return w.Code
	}
}

// The node is healthy and denies everything, but needs longer for the whole flood than the client's timeout.
func TestAFloodDoesNotFailOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, turn := newNetwork(t), make(chan struct{}, 1)
		stop := l.serve("n1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			turn <- struct{}{}
			time.Sleep(3 * ms)
			<-turn
			denied("1000")(w, r)
		}))
		send := failingOpen(t, l.client(client.Config{Timeout: time.Second}, "n1"))
		statuses, got := make(chan int, 600), map[int]bool{}
		for range cap(statuses) {
			go func() { statuses <- send() }()
			synctest.Wait()
		}
		for range cap(statuses) {
			got[<-statuses] = true
		}
		expect.Equal(t, "statuses in the flood", got, map[int]bool{429: true, 503: true})
		stop()
		expect.Equal(t, "status in a real outage", send(), 200)
	})
}

func TestMiddlewareFailsClosedWithoutSockets(t *testing.T) {
	for errno, want := range map[error]int{syscall.ECONNREFUSED: 200, syscall.EMFILE: 503} {
		pool := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: errno}
		}}
		expect.Equal(t, "status after "+errno.Error(), failingOpen(t, clientOver(t, pool))(), want)
	}
}
