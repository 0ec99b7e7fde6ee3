package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/wallclock"
)

// paced returns an http.Client with a Transport over base.
func paced(t *testing.T, base http.RoundTripper, cfg client.TransportConfig) *http.Client {
	t.Helper()
	tr, err := client.NewTransport(base, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Transport: tr}
}

// serving returns a network on which h serves the host "one".
func serving(t *testing.T, h http.Handler) *network {
	hosts := newNetwork(t)
	hosts.serve("one", h)
	return hosts
}

func get(ctx context.Context, t *testing.T, c *http.Client, url string) (int, error) {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.Do(r)
	if err != nil {
		return 0, err
	}
	resp.Body.Close()
	return resp.StatusCode, nil
}

func wantGet(t *testing.T, c *http.Client, url string, want int) {
	t.Helper()
	if status, err := get(t.Context(), t, c, url); status != want {
		t.Errorf("GET %s = %d, %v, want %d", url, status, err, want)
	}
}

type waiter = func(*http.Request, string) error

func waitFor(l *jatah.Limiter) waiter {
	return func(r *http.Request, key string) error { return l.Wait(r.Context(), key, 1).Err }
}

func TestRequestsArePacedByALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, _ := node(t, perSecond("out", 2, 1)).Lookup("out")
		l := newNetwork(t)
		one, two := scripted(yes), scripted(yes)
		l.serve("one", one)
		l.serve("two", two)
		c := paced(t, l, client.TransportConfig{Wait: waitFor(out)})
		var wg sync.WaitGroup
		for _, url := range []string{"http://one/a", "http://ONE/b", "http://one/c", "http://two/"} {
			wg.Go(func() { wantGet(t, c, url, 200) })
		}
		wg.Wait()
		pausesOf(t, one.requests(), [2]time.Duration{500 * ms, 800 * ms}, [2]time.Duration{450 * ms, 900 * ms})
		if len(two.requests()) != 1 {
			t.Error("another host was not asked")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		begin := time.Now()
		_, err := get(ctx, t, c, "http://one/")
		wantError(t, "a short deadline", err, jatah.ErrDeadline)
		expect.Equal(t, "time to fail", time.Since(begin), 0)
	})
}

func TestWaitGetsTheRequestAndItsKey(t *testing.T) {
	var got []string
	c := paced(t, serving(t, scripted(yes)), client.TransportConfig{
		Wait: func(r *http.Request, key string) error {
			cost := len(r.URL.Path)
			got = append(got, fmt.Sprint(key, " ", cost))
			if cost > 2 {
				return io.ErrNoProgress
			}
			return nil
		},
		Key: func(r *http.Request) string { return r.URL.Path },
	})
	wantGet(t, c, "http://one/a", 200)
	_, err := get(t.Context(), t, c, "http://one/abc")
	wantError(t, "a failing Wait", err, io.ErrNoProgress)
	expect.Equal(t, "calls of Wait", got, []string{"/a 2", "/abc 4"})
}

// A denial pauses all requests to its host, and no others.
func TestADenialPausesTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newNetwork(t)
		one, two := scripted(says(429, "slow down", "Retry-After", "30"), yes), scripted(yes)
		l.serve("one", one)
		l.serve("two", two)
		c := paced(t, l, client.TransportConfig{})
		begin := time.Now()
		var wg sync.WaitGroup
		for i := range 5 {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				wantGet(t, c, "http://one/", 200)
				expect.InRange(t, "the pause", time.Since(begin), 30*time.Second, 30200*ms)
			})
		}
		time.Sleep(2500 * ms)
		wantGet(t, c, "http://two/", 200)
		late, cancel := context.WithTimeout(t.Context(), 27*time.Second)
		defer cancel()
		_, err := get(late, t, c, "http://one/")
		wantError(t, "a deadline within the pause", err, client.ErrDeadline, "paused the key for")
		expect.Equal(t, "time after two calls that must not wait", time.Since(begin), 2500*ms)
		gone, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = get(gone, t, c, "http://one/")
		wantError(t, "a cancelled request", err, context.Canceled)
		expect.Equal(t, "time after the cancellation", time.Since(begin), 3500*ms)
		wg.Wait()
		expect.Equal(t, "requests", len(one.requests()), 1+5)
	})
}

// Requests whose turns come during a pause must not leave together at its end.
func TestTheLimitHoldsAfterAPause(t *testing.T) {
	for _, seconds := range []string{"2", "10", "60"} { // the requests need 20 s without a pause
		synctest.Test(t, func(t *testing.T) {
			out, _ := node(t, perSecond("out", 2, 1)).Lookup("out")
			s := scripted(yes, yes, says(429, "", "Retry-After", seconds), yes)
			c := paced(t, serving(t, s), client.TransportConfig{Wait: waitFor(out)})
			var wg sync.WaitGroup
			for range 40 {
				wg.Go(func() { wantGet(t, c, "http://one/", 200) })
			}
			wg.Wait()
			got := s.requests()
			for i := 1; i < len(got); i++ {
				if gap := got[i].at.Sub(got[i-1].at); gap < 500*ms {
					t.Fatalf("a pause of %s s: request %d follows after %v, want 500ms or more", seconds, i, gap)
				}
			}
		})
	}
}

func TestWhatCanBeSentAgainIsSentAgain(t *testing.T) {
	refused := says(429, "slow down", "Retry-After", "1")
	for _, c := range []struct {
		name   string
		method string
		body   io.Reader
		head   string // a header that is set
		steps  []http.HandlerFunc
		status int
		tries  int
	}{
		{"GET", "GET", nil, "", []http.HandlerFunc{refused, refused, yes}, 200, 3},
		{"GET, for ever", "GET", nil, "", []http.HandlerFunc{refused}, 429, 4},
		{"PUT with a body", "PUT", strings.NewReader("text"), "", []http.HandlerFunc{refused, refused, yes}, 200, 3},
		{"PUT with a stream", "PUT", io.MultiReader(strings.NewReader("text")), "",
			[]http.HandlerFunc{refused, yes}, 429, 1},
		{"POST", "POST", strings.NewReader("text"), "", []http.HandlerFunc{refused, yes}, 429, 1},
		{"POST with a key", "POST", strings.NewReader("text"), "Idempotency-Key",
			[]http.HandlerFunc{refused, yes}, 200, 2},
		{"PATCH with a key", "PATCH", strings.NewReader("text"), "X-Idempotency-Key",
			[]http.HandlerFunc{refused, yes}, 200, 2},
		{"503 that names no time", "GET", nil, "", []http.HandlerFunc{says(503, ""), yes}, 503, 1},
		{"too long", "GET", nil, "", []http.HandlerFunc{says(429, "slow down", "Retry-After", "7200"), yes}, 429, 1},
		{"a large answer", "GET", nil, "",
			[]http.HandlerFunc{says(429, strings.Repeat("x", 1<<20), "Retry-After", "1"), yes}, 200, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &script{steps: c.steps}
				hc := paced(t, serving(t, s), client.TransportConfig{})
				r, err := http.NewRequestWithContext(t.Context(), c.method, "http://one/x", c.body)
				if err != nil {
					t.Fatal(err)
				}
				if c.head != "" {
					r.Header.Set(c.head, "k")
				}
				resp, err := hc.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				body, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				wantError(t, "reading the body", err, nil)
				expect.Equal(t, "status", resp.StatusCode, c.status)
				if c.status == 429 {
					expect.Equal(t, "body of the denial", string(body), "slow down")
				}
				got := s.requests()
				expect.Equal(t, "attempts", len(got), c.tries)
				for i, r := range got {
					if c.body != nil {
						expect.Equal(t, fmt.Sprint("body of attempt ", i), r.body, "text")
					}
					if i > 0 {
						expect.InRange(t, "the pause", r.at.Sub(got[i-1].at), time.Second, time.Minute)
					}
				}
			})
		})
	}
}

func TestALongPauseFailsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := scripted(says(429, "", "Retry-After", "99999999999999999999"), yes)
		c := paced(t, serving(t, s), client.TransportConfig{})
		wantGet(t, c, "http://one/", 429)
		_, err := get(t.Context(), t, c, "http://one/")
		wantError(t, "in the pause", err, client.ErrPaused)
		expect.Equal(t, "requests", len(s.requests()), 1)
		time.Sleep(24*time.Hour + time.Minute)
		wantGet(t, c, "http://one/", 200)
	})
}

// Without Retry-After, pauses grow with each denial in a row. An accepted request resets them.
func TestPausesGrow(t *testing.T) {
	var longest time.Duration
	for range 40 { // pauses are random
		synctest.Test(t, func(t *testing.T) {
			no := says(429, "")
			s := scripted(no, no, no, no, no, yes, no, yes)
			retry := client.Retry{Attempts: 9, Base: time.Second, Max: 6 * time.Second}
			c := paced(t, serving(t, s), client.TransportConfig{Retry: retry})
			for range 2 {
				wantGet(t, c, "http://one/", 200)
			}
			// Waiters continue up to Base after the end of a pause.
			upTo := func(seconds time.Duration) [2]time.Duration { return [2]time.Duration{0, seconds * time.Second} }
			got := s.requests()
			pausesOf(t, got, upTo(2), upTo(3), upTo(5), upTo(7), upTo(7), upTo(0), upTo(2))
			longest = max(longest, got[4].at.Sub(got[3].at), got[5].at.Sub(got[4].at))
		})
	}
	if longest < 5*time.Second {
		t.Errorf("the longest pause was %v", longest)
	}
}

// Concurrent denials raise the backoff only once.
func TestDenialsTogetherAreOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		no := func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(10 * ms)
			says(429, "")(w, r)
		}
		s := scripted(no, no, no, no, no, no, no, no, no, no, yes)
		c := paced(t, serving(t, s), client.TransportConfig{
			Retry: client.Retry{Base: time.Second, Max: time.Hour},
		})
		begin := time.Now()
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() { wantGet(t, c, "http://one/", 200) })
		}
		wg.Wait()
		expect.InRange(t, "time for all", time.Since(begin), 0, 2011*ms)
	})
}

func TestTheMemoryForPausesIsBounded(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		const bound = 4096
		c := paced(t, direct(says(429, "", "Retry-After", "36000")), client.TransportConfig{Retry: once})
		for i := range bound + 1 {
			wantGet(t, c, fmt.Sprint("http://host", i), 429)
			time.Sleep(time.Second)
		}
		for _, i := range []int{1, bound} {
			_, err := get(t.Context(), t, c, fmt.Sprint("http://host", i))
			wantError(t, fmt.Sprint("host ", i), err, client.ErrPaused)
		}
		wantGet(t, c, "http://host0", 429) // its pause would have ended first, so it was evicted
	})
}

// A body is closed whatever happens, and the base's errors come through.
func TestBodiesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			limit waiter
			url   string
			want  error
		}{
			"not let in": {func(*http.Request, string) error { return io.ErrNoProgress },
				"http://one/", io.ErrNoProgress},
			"not there": {nil, "http://nowhere/", testhttp.ErrRefused},
			"answered":  {nil, "http://one/", nil},
		} {
			tr := paced(t, serving(t, scripted(yes)), client.TransportConfig{Wait: c.limit}).Transport
			body := &closer{Reader: strings.NewReader("text")}
			r, err := http.NewRequestWithContext(t.Context(), "POST", c.url, body)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := tr.RoundTrip(r)
			wantError(t, name, err, c.want)
			if err == nil {
				resp.Body.Close()
			}
			synctest.Wait()
			expect.Equal(t, name+": body closed", body.closed.Load(), true)
		}
	})
}

type closer struct {
	io.Reader
	closed atomic.Bool
}

func (c *closer) Close() error {
	c.closed.Store(true)
	return nil
}

func TestAPauseEndsInASuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		step := wallclock.Replace(t)
		c := paced(t, serving(t, scripted(says(429, "", "Retry-After", "72000"), yes)), client.TransportConfig{})
		wantGet(t, c, "http://one/", 429)
		step(21 * time.Hour)
		wantGet(t, c, "http://one/", 200)
	})
}
