package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This file runs the code of docs/how-to/budgets.md.

type gateway struct {
	node                               *jatah.Node
	budget, tokens, parallel, upstream *jatah.Limiter
	calls                              sync.WaitGroup
}

func startGateway(ctx context.Context, cfg jatah.Config, dir string) (*gateway, error) {
	cfg.StateDir = dir // on a disk that survives a restart
	cfg.Expect = 3     // the number of replicas
	node, err := jatah.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &gateway{
		node: node,
		budget: node.MustDefine(jatah.Limit{Name: "budget", Rate: jatah.PerMonth(1_000_000),
			Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarMonth, Fallback: jatah.FallbackWait}),
		tokens:   node.MustDefine(jatah.Limit{Name: "tokens", Rate: jatah.PerMinute(100_000)}),
		parallel: node.MustDefine(jatah.Limit{Name: "parallel", Algorithm: jatah.Concurrency, Max: 4}),
		upstream: node.MustDefine(jatah.Limit{Name: "upstream", Rate: jatah.PerSecond(1000)}),
	}, nil
}

// call runs work, which returns the tokens that it has used, even with an error.
func (g *gateway) call(ctx context.Context, customer string, estimate int64, work func() (int64, error)) error {
	g.calls.Add(1) // a sync.WaitGroup, for stop
	defer g.calls.Done()
	hold, result := g.node.Hold(ctx, []jatah.Request{
		{Limiter: g.budget, Key: customer, Cost: estimate},
		{Limiter: g.tokens, Key: customer, Cost: estimate},
		{Limiter: g.parallel, Key: customer, Cost: 1},
		{Limiter: g.upstream, Key: "model", Cost: 1},
	})
	if result.Unavailable() {
		return cmp.Or(result.Err, jatah.ErrUnavailable) // respond with 503
	}
	if !result.OK {
		return fmt.Errorf("denied by %v for %v", result.Violated, result.RetryAfter) // respond with 429
	}
	defer hold.Settle(ctx, nil) // after a panic, the estimate counts

	used, err := work()
	if err := hold.Settle(ctx, map[string]int64{"budget": used, "tokens": used}); err != nil {
		slog.Error("correcting an estimate", "customer", customer, "error", err) // do not retry
	}
	return err
}

// stop lets the calls go on until ctx ends. It then ends the rest, and closes the node once they have settled.
func (g *gateway) stop(ctx context.Context, server *http.Server) error {
	if server.Shutdown(ctx) != nil {
		server.Close() // cancels the requests' contexts, but does not wait for the handlers
	}
	g.calls.Wait()
	return g.node.Close()
}

// backOff denies all calls, at all replicas, for the time that the upstream has named in Retry-After.
func (g *gateway) backOff(ctx context.Context, retryAfter time.Duration) error {
	until := time.Now().Add(max(retryAfter, time.Second))
	return g.node.SetOverride(ctx, "upstream", jatah.Override{Key: "model", Block: true, Until: until})
}

const lifetime = 50 * 365 * 24 * time.Hour

var credit = jatah.Limit{Name: "credit", Rate: jatah.Per(0, lifetime), Algorithm: jatah.AnchoredWindow,
	Fallback: jatah.FallbackWait}

// creditOf returns the limit for a customer who has bought that many tokens, in all purchases together.
func creditOf(l *jatah.Limiter, bought int64) (*jatah.Limiter, error) {
	return l.With(jatah.Quota{Rate: jatah.Per(bought, lifetime)})
}

// gateways are three replicas on a network.
type gateways struct {
	t   *testing.T
	net *simnet.Network
	dir string
	at  [3]*gateway
}

func runGateways(t *testing.T, f func(t *testing.T, all *gateways)) {
	simulate(t, func(t *testing.T) {
		all := &gateways{t: t, net: simnet.New(1), dir: t.TempDir()}
		all.start()
		defer time.Sleep(time.Minute) // for the goroutines of gossip
		defer all.stop()
		f(t, all)
	})
}

func (all *gateways) start() {
	testnode.Concurrently(len(all.at), func(i int) {
		cfg := jatah.Config{Node: fmt.Sprint("n", i+1), Join: testnode.Addrs(3), Logger: slog.New(slog.DiscardHandler),
			Transport: testnode.Transport(all.t, all.net, testnode.Addr(i+1))}
		var err error
		all.at[i], err = startGateway(all.t.Context(), cfg, filepath.Join(all.dir, cfg.Node))
		expect.Is(all.t, "the start", err, nil)
	})
	time.Sleep(5 * time.Second)
}

func (all *gateways) stop() {
	testnode.Concurrently(len(all.at), func(i int) { all.at[i].node.Close() })
}

// call makes a call that is estimated at 8,000 tokens, and uses 1,000.
func (all *gateways) call(replica int, takes time.Duration) error {
	return all.at[replica].call(all.t.Context(), "ada", 8000, func() (int64, error) {
		time.Sleep(takes)
		return 1000, nil
	})
}

func TestTheGatewayOfTheGuideGivesNoSecondBudget(t *testing.T) {
	scale.SkipIfQuick(t)
	runGateways(t, func(t *testing.T, all *gateways) {
		all.at[0].budget.Charge(t.Context(), "ada", 990_000)
		for i := range 3 {
			expect.Is(t, "a call within the budget", all.call(i, time.Second), nil)
		}
		wantDenied := func(when string) {
			for i := range 3 {
				if all.call(i, 0) == nil {
					t.Errorf("%s, replica %d has allowed 8,000 of 7,000 tokens", when, i)
				}
			}
		}
		all.net.Isolate(testnode.Addr(3))
		for range 6 {
			time.Sleep(25 * time.Second)
			wantDenied("while a replica is cut off")
		}
		all.net.Heal()
		time.Sleep(20 * time.Second)
		all.stop()
		all.start()
		wantDenied("after a stop of all replicas")
		expect.Equal(t, "spent", limittest.Peek(t, all.at[2].budget, "ada").Spent, 993_000)
	})
}

func TestTheGatewayOfTheGuideBacksOffAtAllReplicas(t *testing.T) {
	scale.SkipIfQuick(t)
	runGateways(t, func(t *testing.T, all *gateways) {
		err := all.at[0].call(t.Context(), "ada", 8000, func() (int64, error) {
			return 0, all.at[0].backOff(t.Context(), 5*time.Second)
		})
		expect.Is(t, "the block", err, nil)
		for i := range 3 {
			expect.Equal(t, "the denial", fmt.Sprintf("%.20v", all.call(i, 0)), "denied by [upstream]")
		}
		expect.Equal(t, "spent", limittest.Peek(t, all.at[1].budget, "ada").Spent, 0)
		time.Sleep(5 * time.Second)
		for i := range 3 {
			expect.Is(t, "a call after the block", all.call(i, 0), nil)
		}
	})
}

func TestTheGatewayOfTheGuideSettlesItsStreamsInADeployment(t *testing.T) {
	scale.SkipIfQuick(t)
	runGateways(t, func(t *testing.T, all *gateways) {
		g := all.at[0]
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			g.call(r.Context(), r.URL.Path, 8000, func() (int64, error) {
				http.NewResponseController(w).Flush()
				<-r.Context().Done()
				time.Sleep(100 * time.Millisecond) // to hang up on the upstream
				return 450, nil
			})
		}))
		for i := range 10 {
			stream, err := server.Client().Get(fmt.Sprint("http://gateway/", i))
			must(t, err)
			defer stream.Body.Close()
		}
		drain, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		expect.Is(t, "stop", g.stop(drain, server.Config), nil)
		for i := range 10 {
			expect.Equal(t, "spent", limittest.Peek(t, all.at[1].budget, fmt.Sprint("/", i)).Spent, 450)
		}
	})
}

// A replica that is cut off has a share of 2 of the 4 permits. Its third call is within the limit.
func TestTheGatewayOfTheGuideAnswers503ForAnEmptyShare(t *testing.T) {
	scale.SkipIfQuick(t)
	runGateways(t, func(t *testing.T, all *gateways) {
		g := all.at[2]
		g.budget = g.node.MustDefine(jatah.Limit{Name: "lenient", Rate: jatah.PerHour(1e6)}) // fails in no outage
		together := func() (unavailable, denied int) {
			errs := make(chan error)
			for range 5 {
				go func() {
					errs <- g.call(t.Context(), "ada", 10, func() (int64, error) { time.Sleep(time.Second); return 10, nil })
				}()
			}
			for range 5 {
				if err := <-errs; errors.Is(err, jatah.ErrUnavailable) {
					unavailable++
				} else if err != nil {
					denied++
				}
			}
			return unavailable, denied
		}
		unavailable, denied := together()
		expect.Equal(t, "503 and 429 without an outage", []int{unavailable, denied}, []int{0, 1})
		all.net.Isolate(testnode.Addr(3))
		defer all.net.Heal()
		time.Sleep(10 * time.Second)
		unavailable, denied = together()
		expect.Equal(t, "503 and 429 in an outage", []int{unavailable, denied}, []int{3, 0})
	})
}

func TestPrepaidCreditKeepsItsUsageAndItsDebt(t *testing.T) {
	scale.SkipIfQuick(t)
	runGateways(t, func(t *testing.T, all *gateways) {
		for _, g := range all.at {
			g.node.MustDefine(credit)
		}
		spend := func(replica int, bought, estimate, used int64) bool {
			node := all.at[replica].node
			l, err := creditOf(limittest.Resolve(node, "credit"), bought)
			expect.Is(t, "the quota", err, nil)
			hold, r := node.Hold(t.Context(), []jatah.Request{{Limiter: l, Key: "ada", Cost: estimate}})
			expect.Is(t, "the correction", hold.Settle(t.Context(), map[string]int64{"credit": used}), nil)
			return r.OK
		}
		got := []bool{spend(0, 0, 1, 1), spend(0, 1000, 900, 600), spend(1, 1000, 500, 500), spend(2, 1000, 400, 450),
			spend(0, 2000, 951, 951), spend(1, 2000, 950, 950)}
		expect.Equal(t, "allowed", got, []bool{false, true, false, true, false, true})
	})
}

func TestAHoldFarFromItsLimitsIsLocal(t *testing.T) {
	var limits []jatah.Limit
	for _, rate := range []jatah.Rate{jatah.PerMinute(6000), jatah.PerMinute(1e6), jatah.PerDay(1e9)} {
		limits = append(limits, jatah.Limit{Name: fmt.Sprint("api", len(limits)), Rate: rate})
	}
	simulate(t, func(t *testing.T) {
		n := testnode.StartFleet(t, 1, 0, 3, limits).Node(2)
		for i := range 100 {
			var reqs []jatah.Request
			for _, l := range limits {
				reqs = append(reqs, jatah.Request{Limiter: limittest.Resolve(n, l.Name), Key: fmt.Sprint("user", i%10), Cost: 5})
			}
			began := time.Now()
			hold, r := n.Hold(t.Context(), reqs)
			hold.Settle(t.Context(), map[string]int64{"api1": 2, "api2": 2})
			if waited := time.Since(began); !r.OK || waited > 0 && i >= 20 { // the node first needs its allowances
				t.Errorf("hold %d: allowed %v after %v, want it allowed at once", i, r.OK, waited)
			}
			time.Sleep(30 * time.Millisecond)
		}
	})
}
