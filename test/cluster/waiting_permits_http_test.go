package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// jobPort is the HTTP port of a node, in memory and with the server's timeouts.
type jobPort struct {
	*http.Transport
	tb   testing.TB
	stop func() // as SIGTERM does
}

func (f jobFleet) port(host int) *jobPort {
	handler := httpapi.New(f.Node(host), httpapi.Config{Access: httpapi.Access{Insecure: true}})
	srv, ln := httpapi.NewServer(handler, slog.New(slog.DiscardHandler)), testhttp.Listen()
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { expect.Is(f.T, "Serve", httpapi.Serve(ctx, srv, ln, 3*time.Second), nil) })
	p := &jobPort{&http.Transport{DialContext: ln.DialContext}, f.T, func() { cancel(); serving.Wait() }}
	f.T.Cleanup(func() { p.CloseIdleConnections(); p.stop() })
	return p
}

type permitResponse struct {
	Status int `json:"-"`
	Permit string
	Waited int64 `json:"waited_ms"`
}

// post sends a call for the key "k" of the limit "jobs", with more fields.
func (p *jobPort) post(call, format string, args ...any) (got permitResponse) {
	body := `{"limit":"jobs","key":"k"` + fmt.Sprintf(format, args...) + "}"
	caller := http.Client{Transport: p}
	resp, err := caller.Post("http://localhost/v1/"+call, "application/json", strings.NewReader(body))
	if err != nil {
		p.tb.Error(err)
		return got
	}
	defer resp.Body.Close()
	expect.Is(p.tb, "decoding", json.NewDecoder(resp.Body).Decode(&got), nil)
	got.Status = resp.StatusCode
	return got
}

// jobTransport stands between a client and the nodes.
type jobTransport func(*http.Request) (*http.Response, error)

func (f jobTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// remoteJobs returns the limit at a new client with two addresses, both of which lead to the transport.
func remoteJobs(t *testing.T, transport jobTransport) *client.Limiter {
	addrs := []string{"localhost:9600", "localhost:9601"}
	c, err := client.New(client.Config{Addrs: addrs, HTTP: &http.Client{Transport: transport}})
	must(t, err)
	return c.Limiter("jobs")
}

func TestAnAcquireOverHTTPWaitsUpToItsMaxWait(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		port := f.port(2)
		held, _ := f.at(1).Acquire(t.Context(), "k", 0)
		time.AfterFunc(2500*time.Millisecond, func() { expect.Is(t, "Release", held.Release(t.Context()), nil) })
		for _, tc := range []struct {
			fields string
			status int
			takes  time.Duration
		}{
			{"", 429, 0},
			{`,"max_wait_ms":0`, 429, 0},
			{`,"max_wait_ms":60001`, 400, 0},
			{`,"max_wait_ms":1,"waited_ms":-1`, 400, 0},
			{`,"max_wait_ms":1000`, 429, time.Second},
			{`,"max_wait_ms":10000`, 200, 1500 * time.Millisecond},
		} {
			began := time.Now()
			got := port.post("acquire", "%s", tc.fields)
			expect.Equal(t, tc.fields, []any{got.Status, got.Permit != ""}, []any{tc.status, tc.status == 200})
			expect.InRange(t, tc.fields+": the error of the wait", (time.Since(began) - tc.takes).Abs(), 0, 20*time.Millisecond)
		}
		_, denied := f.decisions(2)
		expect.Equal(t, "denials, one for each 429", denied, 3)
	})
}

// decisions returns what a host has counted.
func (f jobFleet) decisions(host int) (allowed, denied uint64) {
	for _, l := range f.Node(host).Inspect().Stats().Limits {
		for source := range l.Allowed {
			allowed, denied = allowed+l.Allowed[source], denied+l.Denied[source]
		}
	}
	return allowed, denied
}

func TestAWaitShorterThanARoundTripGetsAFreePermit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		f.SetDelay(2*time.Millisecond, 2*time.Millisecond)
		port := f.port(ownerOf(f.Cluster, "jobs", "k")%3 + 1)
		expect.Equal(t, "status", port.post("acquire", `,"max_wait_ms":1`).Status, 200)
	})
}

func TestAServerThatStopsEndsItsWaits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 1, jobsAtOnce(1))
		f.at(1).Acquire(t.Context(), "k", time.Minute)
		port, began := f.port(1), time.Now()
		time.AfterFunc(time.Second/2, port.stop)
		expect.Equal(t, "status", port.post("acquire", `,"max_wait_ms":60000`).Status, 429)
		expect.Equal(t, "the wait", time.Since(began), time.Second/2)
	})
}

func TestTheLongestWaitOverHTTPPassesFirst(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		ports := []*jobPort{f.port(1), f.port(2), f.port(3)}
		held, _ := f.at(1).Acquire(t.Context(), "k", 0)
		ages := []int64{0, 5000, 90000, 70000, 1000, 3000, math.MaxInt64 / int64(time.Millisecond)}
		passed := make(chan int64, len(ages))
		var calls sync.WaitGroup
		for i, age := range ages {
			calls.Go(func() {
				got := ports[i%3].post("acquire", `,"max_wait_ms":20000,"waited_ms":%d`, age)
				expect.InRange(t, "waited_ms of the response", got.Waited, 1200, 2000)
				passed <- age
				time.Sleep(50 * time.Millisecond)
				expect.Equal(t, "release", ports[i%3].post("release", `,"permit":%q`, got.Permit).Status, 200)
			})
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(1200 * time.Millisecond)
		must(t, held.Release(t.Context()))
		calls.Wait()
		for _, age := range slices.Backward(slices.Sorted(slices.Values(ages))) {
			expect.Equal(t, "the age of the next caller", <-passed, age)
		}
	})
}

func TestAClientKeepsItsPlaceWhenItsWaitOutlastsARequest(t *testing.T) {
	t.Parallel()
	for _, job := range scale.NightRows(1, 20*time.Second, 5*time.Second, 2*time.Minute) {
		simulateCase(t, job.String(), func(t *testing.T) {
			port := startJobPeers(t, 1, jobsAtOnce(1)).port(1)
			acquirers := make([]acquirer, 8)
			for i := range acquirers {
				l := remoteJobs(t, port.RoundTrip)
				acquirers[i] = func(ctx context.Context) (func(context.Context) error, error) {
					p, d := l.AcquireWait(ctx, client.Key{"k"}, 0)
					return p.Release, d.Err
				}
			}
			log := startWorkers(t, job, 1300*time.Millisecond, acquirers)
			time.Sleep(24 * job)
			log.wantShares(t, 1, 1)
		})
	}
}

func TestTheWaitOfAClientOutlastsAFrozenOrBusyServer(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]jobTransport{
		"frozen": func(r *http.Request) (*http.Response, error) { <-r.Context().Done(); return nil, r.Context().Err() },
		"busy": func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {"1"}}, Body: http.NoBody}, nil
		},
	} {
		simulateCase(t, name, func(t *testing.T) {
			port, healed := startJobPeers(t, 1, jobsAtOnce(1)).port(1), time.Now().Add(100*time.Second)
			l := remoteJobs(t, func(r *http.Request) (*http.Response, error) {
				if time.Now().Before(healed) {
					return fault(r)
				}
				return port.RoundTrip(r)
			})
			ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
			defer cancel()
			if _, d := l.AcquireWait(ctx, client.Key{"k"}, 0); d.OK || d.Err == nil {
				t.Errorf("with a deadline: got %v, want an error", d)
			}
			p, d := l.AcquireWait(t.Context(), client.Key{"k"}, 0)
			must(t, d.Err)
			expect.InRange(t, "the wait after the fault", time.Since(healed), 0, 70*time.Second)
			must(t, p.Release(t.Context()))
			if _, d := l.AcquireWait(t.Context(), client.Key{"k"}, time.Hour); d.Err == nil {
				t.Errorf("with too long a ttl: got %v, want an error", d)
			}
		})
	}
}

// A job that has lost its permit must count again before any waiting job starts.
func TestTheReplacementOfALostPermitPassesBeforeWaiters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const ttl, job = 3 * time.Second, 700 * time.Millisecond
		f := startJobPeers(t, 3, limittest.Permits(1, ttl))
		port := f.port(3)
		var cut atomic.Bool
		l := remoteJobs(t, func(r *http.Request) (*http.Response, error) {
			if cut.Load() {
				return nil, testhttp.ErrRefused
			}
			return port.RoundTrip(r)
		})
		p, d := l.Acquire(t.Context(), client.Key{"k"}, 0)
		must(t, d.Err)
		lost := p.ID()
		log := f.work("k", job, slices.Repeat([]int{1, 2, 3}, 10)...)
		defer log.stop()
		cut.Store(true)
		time.Sleep(2 * ttl)
		cut.Store(false)
		time.Sleep(2*time.Second + 2*job)
		if p.ID() == lost || time.Until(p.Expires()) <= 0 {
			t.Error("the permit was not replaced")
		}
		expect.Is(t, "Release", p.Release(t.Context()), nil)
	})
}

func TestAClientCountsTheLifetimeOfAPermitFromItsGrant(t *testing.T) {
	t.Parallel()
	const ttl = 15 * time.Second
	for name, tc := range map[string]struct{ waits, frozen time.Duration }{
		"after a wait":            {7 * time.Second, 0},
		"frozen beyond the ttl":   {0, 20 * time.Second},
		"frozen after a wait too": {7 * time.Second, ttl / 3},
	} {
		simulateCase(t, name, func(t *testing.T) {
			f := startJobPeers(t, 1, jobsAtOnce(1))
			port := f.port(1)
			var granted atomic.Pointer[time.Time]
			l := remoteJobs(t, func(r *http.Request) (*http.Response, error) {
				resp, err := port.RoundTrip(r)
				isGrant := err == nil && resp.StatusCode == http.StatusOK && r.URL.Path == "/v1/acquire"
				if isGrant && granted.Swap(new(time.Now())) == nil {
					time.Sleep(tc.frozen)
				}
				return resp, err
			})
			if tc.waits > 0 {
				held, _ := f.at(1).Acquire(t.Context(), "k", 0)
				time.AfterFunc(tc.waits, func() { expect.Is(t, "Release", held.Release(t.Context()), nil) })
			}
			p, d := l.AcquireWait(t.Context(), client.Key{"k"}, ttl)
			must(t, d.Err)
			expect.InRange(t, "how early Expires is", granted.Load().Add(ttl).Sub(p.Expires()), 0, 50*time.Millisecond)
			expect.InRange(t, "the lifetime that is left", time.Until(p.Expires()), 1, ttl)
			expect.Is(t, "Release", p.Release(t.Context()), nil)
		})
	}
}

// Only its issuer knows a permit that has passed by dry run, but a load balancer sends each renewal to any node.
func TestADryRunStopsNoWorkOfAClient(t *testing.T) {
	simulate(t, func(t *testing.T) {
		limit := limittest.Permits(1, 3*time.Second)
		limit.DryRun = true
		f := startJobPeers(t, 3, limit)
		ports := []*jobPort{f.port(1), f.port(2), f.port(3)}
		var turn atomic.Int32
		l := remoteJobs(t, func(r *http.Request) (*http.Response, error) { return ports[turn.Add(1)%3].RoundTrip(r) })
		var held []*client.Permit
		for range 3 {
			p, d := l.Acquire(t.Context(), client.Key{"k"}, 0)
			must(t, d.Err)
			held = append(held, p)
		}
		time.Sleep(3 * limit.TTL)
		for i, p := range held {
			select {
			case <-p.Done():
				t.Errorf("permit %d is lost", i)
			default:
			}
			_ = p.Release(t.Context()) // another node does not know the permit
		}
	})
}
