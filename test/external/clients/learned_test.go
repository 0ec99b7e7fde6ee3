//go:build unix

package clients

// These scenarios cover the limit that a middleware has learned from the nodes, and applies when a take fails.

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// The errors say which limit the fallback has applied.
const (
	notEnforced = "the shared limit is not enforced, and this process "
	saysLearned = notEnforced + "applies the limit that it last learned: "
	saysGuessed = notEnforced + "knows no limit, so each key gets 10 requests a second; " +
		"check the nodes' addresses: "
)

const learnedLimits = `limits:
- {name: api, rate: 6/day, plans: {pro: {rate: 12/day}, closed: {rate: 0/day}}, costs: {"/export": 3, "/logo.png": 0}}
- {name: special, rate: 6/day, overrides: [{key: vip, rate: 20/day}]}
- {name: two, rates: [100/h, 8/day]}
- {name: total, rate: 1000/s}
- {name: tenant, rate: 6/day, parent: total}
- {name: month, rate: 10000/month, algorithm: fixed_window, calendar: month}
- {name: login, rate: 5/day, fallback: wait}
- {name: shared, rate: 5/day, fallback: share}
- {name: backend, rate: 100/day, fallback: deny}
- {name: child, rate: 6/day, parent: backend}
- {name: trial, rate: 2/day, dry_run: true}
`

// A customer sends some requests before an outage, and more during it. Each # becomes the number of the request.
type customer struct {
	limit, key, plan, path string
	before                 int
	passes, then           int // so many pass in the outage, and the next ones get this status
}

// The customers of a limit share a middleware, and take their turns in this order. A local bucket starts full unless
// the key was last seen denied.
var customers = []customer{
	{"api", "new", "", "/", 0, 6, 429},
	{"api", "new", "pro", "/", 0, 0, 429},
	{"api", "new", "invented#", "/", 0, 0, 429},
	{"api", "new", "", "/logo.png", 0, 0, 200},
	{"api", "invented paths", "", "/#", 0, 6, 429},
	{"api", "plan", "pro", "/", 1, 12, 429},
	{"api", "unknown plan", "retired", "/", 1, 6, 429},
	{"api", "plan of 0", "closed", "/", 1, 0, 429},
	{"api", "exhausted", "", "/#", 7, 0, 429},
	{"api", "exhausted", "pro", "/", 0, 0, 429},
	{"api", "exhausted", "invented#", "/", 0, 0, 429},
	{"api", "blocked", "", "/#", 1, 0, 429},
	{"api", "blocked", "pro", "/", 0, 0, 429},
	{"api", "blocked", "invented#", "/logo.png", 0, 0, 429},
	{"api", "expensive route", "", "/export", 1, 2, 429},
	{"api", "free route", "", "/logo.png", 1, 10, 200},
	{"special", "before the override", "", "/", 1, 6, 429},
	{"special", "vip", "", "/", 1, 20, 429},
	{"special", "after the override", "", "/", 0, 6, 429},
	{"two", "two rates", "", "/", 1, 8, 429},
	{"two", "used up the slow rate", "", "/#", 9, 0, 429},
	{"tenant", "under a parent", "", "/", 1, 6, 429},
	{"month", "job", "", "/", 1, 30, 200},
	{"login", "fallback wait", "", "/", 1, 0, 503},
	{"login", "new", "invented#", "/", 0, 0, 503},
	{"shared", "fallback share", "", "/", 1, 0, 503},
	{"backend", "fallback deny", "", "/", 1, 0, 503},
	{"child", "parent's fallback", "", "/", 1, 0, 503},
	{"trial", "dry run", "", "/", 3, 10, 200},
}

func (c customer) request(ctx context.Context, url string, i int) response {
	own := strings.NewReplacer("#", fmt.Sprint(i)).Replace
	return send(ctx, http.MethodGet, url, own(c.path), "X-Key", c.key, "X-Plan", own(c.plan))
}

// wantLocal checks the customer's responses in the outage, and that each request is reported.
func (s *scene) wantLocal(framework, url string, c customer) {
	before, requests := s.reported(), c.passes+2
	for i := range requests {
		got, want := c.request(s.Context(), url, c.before+i), c.then
		if i < c.passes {
			want = 200
		}
		blocked, waits := strings.Contains(got.body, `"blocked":true`), got.header.Get("Retry-After") != ""
		wrongWait := want == 429 && waits == (blocked || c.plan == "closed")
		if got.status != want || blocked != (c.key == "blocked") || wrongWait || got.header.Get("RateLimit") != "" {
			s.Errorf("%s: request %d of %+v got %v", framework, i+1, c, got)
			return
		}
	}
	if n := s.reported() - before; n != int64(requests) {
		s.Errorf("%s: got %d reports for %d requests of %+v", framework, n, requests, c)
	}
}

// The only node freezes, crashes, returns and stops. Each client has its own, so that none waits for the others.
func onlyNodeFails(s *scene) {
	addrs, config := proctest.Addresses(s.T, 1), filepath.Join(s.TempDir(), "jatah.yaml")
	check(s.T, os.WriteFile(config, []byte(learnedLimits), 0o600))
	admin := s.direct(addrs[0])
	spec := proc.Spec{
		Program: s.cluster.program, Ready: admin.Ready, Args: []string{"serve", "--http", addrs[0], "--config", config},
	}
	node := proctest.Start(s.T, spec)
	s.block(addrs[0], "api", "blocked")
	s.connect(op{Addrs: addrs, Timeout: 3000})
	apps := map[string]string{}
	app := func(framework, limit string) (url string) {
		if apps[framework+limit] == "" {
			apps[framework+limit] = s.app(framework, layer{Limit: limit, Functions: map[string]any{"plan": "X-Plan"}})
		}
		return apps[framework+limit]
	}
	for _, framework := range s.frameworks {
		for _, c := range customers {
			url := app(framework, c.limit)
			for i := range c.before {
				c.request(s.Context(), url, i)
			}
		}
	}

	check(s.T, node.Signal(syscall.SIGSTOP))
	before := s.reported()
	eventually(s.T, "a request meets the stall", func() bool {
		s.wantStatuses(app(s.frameworks[0], "month"), "first", []int{200})
		return s.reported() > before
	})
	for _, framework := range s.frameworks {
		s.wantLocal(framework, app(framework, "api"), customer{key: "frozen", path: "/", passes: 6, then: 429})
	}

	check(s.T, node.Kill())
	for _, framework := range s.frameworks {
		for _, c := range customers {
			s.wantLocal(framework, app(framework, c.limit), c)
		}
	}
	s.wantGuess(app(s.frameworks[0], "api"), customer{key: "invented plans", plan: "invented#", path: "/"})

	node = proctest.Start(s.T, spec)
	s.eachFramework(func(framework, key string) {
		eventually(s.T, "a probe finds the node", func() bool {
			return s.get(app(framework, "month"), key).header.Get("RateLimit") != ""
		})
		s.wantStatuses(app(framework, "login"), key, []int{200, 200, 200, 200, 200, 429})
	})

	// The node has only just answered, so this is no outage yet.
	check(s.T, node.Stop())
	s.eachFramework(func(framework, key string) {
		s.wantStatuses(app(framework, "api"), key, []int{200})
		s.wantStatuses(app(framework, "api"), "frozen", []int{429})
		s.wantReport(saysLearned + refused)
	})

	// A recycled worker knows nothing, not even the fallback of a limit. That is why logins need the option.
	s.connect(op{Addrs: addrs})
	last := s.frameworks[len(s.frameworks)-1]
	s.wantGuess(s.app(last, layer{Limit: "login"}), customer{key: "recycled", path: "/#"})
	s.wantStatuses(s.app(last, layer{Limit: "login", Fallback: "deny"}), "recycled", []int{503})
}

// wantGuess floods a middleware that knows no limit. The bucket refills meanwhile, so the upper bound grows with time.
func (s *scene) wantGuess(url string, c customer) {
	s.Helper()
	const burst, perSecond = 100, 10
	start := time.Now()
	for i := range 2 * burst {
		got := c.request(s.Context(), url, i)
		if got.status == 429 && i >= burst {
			return
		}
		if took := time.Since(start); got.status != 200 || i >= burst+int(perSecond*took.Seconds()) {
			s.Errorf("%s: request %d got %v after %v", c.key, i+1, got, took)
			return
		}
	}
}

// Whoever can make takes fail at a healthy node gains one local bucket, which has a burst of 2, and no more.
func forcedFailures(s *scene) {
	var lose atomic.Bool
	s.connect(op{Addrs: []string{s.proxy(0, func(string) {
		if lose.Load() {
			panic(http.ErrAbortHandler)
		}
	})}})
	s.eachFramework(func(framework, key string) {
		for i, c := range []struct {
			cost           int
			fallback, plan string
			want           []int
		}{
			{1, "local", "", []int{200, 200, 429}},
			{2, "local", "", []int{200, 429}},
			{0, "local", "", []int{200, 200, 200}},
			{25, "local", "", []int{429}},
			{-1, "local", "", []int{500}},
			{1, "local", "invented", []int{503}},
			{1, "deny", "", []int{503}},
		} {
			options, key := map[string]any{"cost": c.cost, "plan": "X-Plan"}, fmt.Sprint(key, i)
			url := s.app(framework, layer{Limit: "web", Fallback: c.fallback, Functions: options})
			lose.Store(false)
			s.get(url, key+"other")
			lose.Store(true)
			s.wantStatuses(url, key, c.want, "X-Plan", c.plan)
			if i == 0 { // an admission by the node does not refill the bucket
				lose.Store(false)
				s.wantStatuses(url, key, []int{200}, "X-Plan", "pro")
				lose.Store(true)
				s.wantStatuses(url, key, []int{429})
			}
		}
	})
}

// keepVisiting sends users within their limit to each framework until stop is called. All must be served.
func (s *scene) keepVisiting() (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "local"})
		s.wantStatuses(url, key, []int{200})
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				time.Sleep(20 * time.Millisecond)
				s.wantStatuses(url, fmt.Sprint(key, i), []int{200})
			}
		})
	})
	return func() {
		cancel()
		running.Wait()
	}
}
