package distributed

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	ulule "github.com/ulule/limiter/v3"
	"github.com/ulule/limiter/v3/drivers/middleware/stdlib"
	ululeredis "github.com/ulule/limiter/v3/drivers/store/redis"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
	"github.com/jatah-io/jatah/middleware"
)

// middlewareFleets are measured in this order. The first shows what the load itself costs.
var middlewareFleets = []fleet{{noLimiter, 3}, {equalPeers, 3}, {ululeOnRedis, 3}}

// MiddlewarePeers returns the peers of the samples of [MeasureMiddleware].
func MiddlewarePeers() []string {
	return []string{middlewareFleets[1].String(), middlewareFleets[2].String()}
}

// total is the parent of a limit. All requests share one key of it.
var total = jatah.Limit{Name: "total", Rate: jatah.PerMinute(100_000_000)}

// A middlewareCase is the limits of a handler, and the number of its users.
type middlewareCase struct {
	name   string
	users  int
	limits []jatah.Limit
}

var middlewareCases = []middlewareCase{
	{"one", 5000, []jatah.Limit{{Name: "minute", Rate: jatah.PerMinute(100)}}},
	{"two", 50_000, []jatah.Limit{
		{Name: "minute", Rate: jatah.PerMinute(100)}, {Name: "day", Rate: jatah.PerDay(10_000)}}},
	{"parent", 50_000, []jatah.Limit{total, {Name: "child", Rate: jatah.PerMinute(100), Parent: total.Name}}},
}

// MeasureMiddleware measures an empty handler behind a middleware, on three replicas that share their counts. The
// cases of its samples are "one", "two" and "parent". It needs redis-server, except in a short run.
func MeasureMiddleware(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	program, err := servers.BuildHere(ctx, o.Dir, instanceProgram)
	if err != nil {
		return err
	}
	for round := range o.Rounds {
		for _, c := range middlewareCases {
			if err := c.measure(ctx, program, o, emit); err != nil {
				return err
			}
		}
		o.Log("replicas: round %d of %d", round+1, o.Rounds)
	}
	return nil
}

// measure runs each fleet once.
func (c middlewareCase) measure(ctx context.Context, program string, o report.Options, emit func(report.Sample)) error {
	warmUp, measured := phase{length: 5 * time.Second}, phase{length: 10 * time.Second}
	if o.Short {
		warmUp.length, measured.length = time.Second/4, time.Second/4
	}
	var ofLoad time.Duration
	for _, f := range middlewareFleets {
		var phases []outcome
		err := f.run(ctx, program, o.Dir, instance{Limits: c.limits, Middleware: true}, func(d *deployment) (err error) {
			phases, err = d.measure(ctx, []stream{{Users: c.users, PerSecond: fullLoad}}, warmUp, measured)
			return err
		})
		if errors.Is(err, exec.ErrNotFound) && o.Short {
			o.Log("Redis is left out: %v", err)
			continue
		}
		if err != nil {
			return fmt.Errorf("%v: %w", f, err)
		}
		got := phases[1]
		if got.Denied > 0 {
			return fmt.Errorf("%v, %s: %d requests did not reach the handler, want none", f, c.name, got.Denied)
		}
		if f.limiter == noLimiter {
			ofLoad = got.CPU
			continue
		}
		figure := func(unit string, value float64) {
			emit(report.Sample{Case: c.name, Peer: f.String(), Unit: unit, Value: value})
		}
		slices.Sort(got.Latencies)
		requests := len(got.Latencies)
		figure("cpu-ns/op", float64(got.CPU-ofLoad)/float64(requests))
		figure("median latency, µs", report.Micros(got.Latencies[requests/2]))
		if got.Decisions > 0 { // a fallback is cheap, so many of them would flatter Jatah
			figure("% of decisions that wait", 100*float64(got.Waited)/float64(got.Decisions))
			figure("% of decisions by fallback", 100*float64(got.Unshared)/float64(got.Decisions))
		}
	}
	return nil
}

// openMiddleware returns a limiter whose take is a request to an empty handler, from the address in its key.
func (in instance) openMiddleware(ctx context.Context) (l limiter, err error) {
	var handler http.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	})
	switch {
	case in.Redis != "":
		handler, err = in.wrapInUlule(handler)
	case in.Join != "":
		if l, err = in.openNode(ctx); err == nil {
			handler, err = in.wrapInJatah(l.node, handler)
		}
	}
	root := &url.URL{Path: "/"}
	l.key = func(user int) string { return fmt.Sprintf("198.18.%d.%d:4000", user>>8, user&255) }
	l.take = func(_, address string) (allowed, byFallback bool) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, &http.Request{Method: http.MethodGet, URL: root, RemoteAddr: address})
		return w.Code == http.StatusNoContent, false
	}
	return l, err
}

func (in instance) wrapInJatah(node *jatah.Node, next http.Handler) (http.Handler, error) {
	var rule middleware.Rule
	for _, l := range in.Limits {
		if l.Name != total.Name { // its child takes from it
			limiter, _ := node.Lookup(l.Name)
			rule.Limits = append(rule.Limits, middleware.RuleLimit{Limiter: limiter, Key: middleware.ByIP})
		}
	}
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{rule}})
	if err != nil {
		return nil, err
	}
	return rules.Middleware(next), nil
}

// wrapInUlule adds a middleware for each limit, because one of ulule/limiter has a single rate.
func (in instance) wrapInUlule(next http.Handler) (http.Handler, error) {
	client := redis.NewClient(&redis.Options{Addr: in.Redis})
	for _, l := range in.Limits {
		store, err := ululeredis.NewStoreWithOptions(client, ulule.StoreOptions{Prefix: l.Name})
		if err != nil {
			return nil, err
		}
		m := stdlib.NewMiddleware(ulule.New(store, ulule.Rate{Period: l.Rate.Per, Limit: l.Rate.Count}))
		if l.Name == total.Name {
			m.KeyGetter = func(*http.Request) string { return "*" }
		}
		next = m.Handler(next)
	}
	return next, nil
}
