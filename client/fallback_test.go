package client_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func withFallback(c *client.Client, f client.Fallback) http.Handler {
	return c.Limiter("api").Middleware(client.MiddlewareConfig{Key: byUser, Fallback: f, OnError: ignore})(hello)
}

func TestTheFallbackCoversOnlyAnOutage(t *testing.T) {
	hangsUp := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	byFallback := strings.NewReplacer("true", "false", "local", "deny").Replace(allowed)
	for name, c := range map[string]struct {
		node        http.HandlerFunc // after one good answer
		soon, later int
	}{
		"stalled":             {unresponsive, 200, 200},
		"hangs up":            {hangsUp, 503, 200},
		"not ready":           {problem(503, "not-ready"), 503, 200},
		"stopping":            {problem(408, "not-ready"), 503, 200},
		"a proxy's error":     {says(502, ""), 503, 200},
		"overloaded":          {problem(503, "overloaded"), 503, 503},
		"no owner":            {says(200, `{"results":[{"error":`+noOwner+`}]}`), 503, 503},
		"the limit's is deny": {says(503, byFallback), 503, 503},
		"a wrong token":       {problem(401, "unauthenticated"), 500, 500},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl := clientOf(t, client.Config{}, scripted(yes, c.node))
			h := withFallback(cl, client.FallbackAllow)
			visit(h, "GET /", "User", "a")
			expect.Equal(t, name+", soon", visit(h, "GET /", "User", "a").Code, c.soon)
			time.Sleep(time.Second)
			expect.Equal(t, name+", later", visit(h, "GET /", "User", "a").Code, c.later)
			expect.Equal(t, name+", without a key", visit(h, "GET /").Code, 400)
			if c.later == 200 {
				denying := withFallback(cl, client.Fallback{})
				expect.Equal(t, name+", without a fallback", visit(denying, "GET /", "User", "a").Code, 503)
			}
		})
	}
}

func TestOneRequestAtATimeWaitsForSilentNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := withFallback(clientOf(t, client.Config{}, scripted(unresponsive)), client.FallbackAllow)
		visit(h, "GET /", "User", "a")
		var waited atomic.Int64
		var wg sync.WaitGroup
		for range 100 { // for three timeouts
			time.Sleep(30 * ms)
			wg.Go(func() {
				begin := time.Now()
				expect.Equal(t, "status", visit(h, "GET /", "User", "a").Code, 200)
				if time.Since(begin) > 0 {
					waited.Add(1)
				}
			})
		}
		wg.Wait()
		expect.Equal(t, "requests that waited", waited.Load(), 3)
	})
}

// The node is healthy and denies everything, but the flood fills the queue, and most takes time out in it.
func TestAFloodDoesNotSelectTheFallback(t *testing.T) {
	scale.SkipIfSmall(t)
	synctest.Test(t, func(t *testing.T) {
		denial := strings.Replace(allowed, "true", "false", 1)
		c := clientOver(t, direct(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			time.Sleep(400 * ms)
			io.WriteString(w, `{"results":[`+denial+strings.Repeat(","+denial, strings.Count(string(body), `"key"`)-1)+"]}")
		}))
		h := withFallback(c, client.FallbackAllow)
		var mu sync.Mutex
		var wg sync.WaitGroup
		got := map[int]bool{}
		flood := func(n int) {
			for i := range n {
				wg.Go(func() {
					status := visit(h, "GET /", "User", fmt.Sprint(i)).Code
					mu.Lock()
					defer mu.Unlock()
					got[status] = true
				})
			}
			synctest.Wait()
		}
		flood(10_100)
		begin := time.Now()
		err := take1(t.Context(), c).Err
		wantError(t, "a take at a full queue", err, client.ErrUnavailable)
		expect.Equal(t, "uncertain", errors.Is(err, client.ErrUncertain), false)
		expect.Equal(t, "time to fail", time.Since(begin), 0)
		for range 6 {
			time.Sleep(450 * ms)
			flood(2000)
		}
		wg.Wait()
		time.Sleep(time.Second) // for the requests whose callers have left
		expect.Equal(t, "statuses", got, map[int]bool{429: true, 503: true})
	})
}

// Takes arrive faster than the requests can carry them. Those that are sent, and so charged, must get their answer.
func TestASteadyBacklog(t *testing.T) {
	scale.SkipIfSmall(t)
	var sent atomic.Int64
	denial := strings.Replace(allowed, "true", "false", 1)
	healthy := func(_ *http.Request, takes int) (string, error) {
		sent.Add(int64(takes))
		time.Sleep(300 * ms)
		return `{"results":[` + denial + strings.Repeat(","+denial, takes-1) + "]}", nil
	}
	hangs := func(r *http.Request, _ int) (string, error) {
		<-r.Context().Done()
		return "", r.Context().Err()
	}
	flood := func(node batchNode) map[int]int {
		got := map[int]int{}
		synctest.Test(t, func(t *testing.T) {
			h := withFallback(clientOver(t, node), client.FallbackAllow)
			var mu sync.Mutex
			var wg sync.WaitGroup
			for i := range 3000 {
				wg.Go(func() {
					status := visit(h, "GET /", "User", fmt.Sprint(i, bulky)).Code
					mu.Lock()
					defer mu.Unlock()
					got[status]++
				})
				time.Sleep(ms)
			}
			wg.Wait()
			time.Sleep(time.Second) // for the requests whose callers have left
		})
		return got
	}
	got := flood(healthy)
	expect.Equal(t, "a healthy node", got, map[int]int{429: int(sent.Load()), 503: 3000 - int(sent.Load())})
	expect.InRange(t, "takes that were not sent", got[503], 1, 2500)
	expect.Equal(t, "a node that hangs", flood(hangs), map[int]int{200: 3000})
}

// bulky takes 6000 bytes in JSON, so that few takes fill a batch.
var bulky = strings.Repeat("\x01", 1000)

// batchNode is a transport that answers a batch of some takes with a body, or fails.
type batchNode func(r *http.Request, takes int) (string, error)

func (n batchNode) RoundTrip(r *http.Request) (*http.Response, error) {
	request, _ := io.ReadAll(r.Body)
	body, err := n(r, strings.Count(string(request), `"key"`))
	if err != nil {
		return nil, err
	}
	return direct(says(200, body)).RoundTrip(r)
}

func TestALackOfFileDescriptorsIsNoOutage(t *testing.T) {
	dialError := func(err error) error { return &net.OpError{Op: "dial", Err: os.NewSyscallError("socket", err)} }
	for _, c := range []struct {
		err  error
		want int
	}{
		{dialError(syscall.EMFILE), 503},
		{dialError(syscall.ENFILE), 503},
		{dialError(syscall.Errno(10024)), 503}, // WSAEMFILE
		{dialError(syscall.Errno(10055)), 503}, // WSAENOBUFS
		{&net.DNSError{Err: dialError(syscall.EMFILE).Error()}, 503},
		{dialError(syscall.ECONNREFUSED), 200},
		{&net.DNSError{Err: "no such host"}, 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			fails := batchNode(func(*http.Request, int) (string, error) { return "", c.err })
			h := withFallback(clientOver(t, fails), client.FallbackAllow)
			expect.Equal(t, c.err.Error(), visit(h, "GET /", "User", "a").Code, c.want)
		})
	}
}

func TestLocalLimit(t *testing.T) {
	scale.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		h := withFallback(clientOver(t, direct(says(502, ""))), client.LocalLimit(0.5, 3))
		expect.Equal(t, "at once", statuses(h, 5, "GET /", "User", "a"), map[int]int{200: 3, 429: 2})
		for i := range 12_000 {
			if status := visit(h, "GET /", "User", fmt.Sprint(i)).Code; status != 200 {
				t.Fatalf("new key %d: got %d, want 200", i, status)
			}
		}
		w := visit(h, "GET /", "User", "a")
		expect.Equal(t, "after a flood of keys", w.Code, 429)
		expect.Equal(t, "Retry-After", w.Header().Get("Retry-After"), "2")
		time.Sleep(2 * time.Second)
		expect.Equal(t, "after the wait", statuses(h, 5, "GET /", "User", "a"), map[int]int{200: 1, 429: 4})
	})
}

func TestLocalLimitRejectsBadNumbers(t *testing.T) {
	for _, c := range []struct {
		perSecond float64
		burst     int64
	}{{0, 1}, {-1, 1}, {math.NaN(), 1}, {1, 0}, {1, math.MaxInt64}} {
		func() {
			defer func() { expect.Equal(t, fmt.Sprint(c, " panics"), recover() != nil, true) }()
			client.LocalLimit(c.perSecond, c.burst)
		}()
	}
}
