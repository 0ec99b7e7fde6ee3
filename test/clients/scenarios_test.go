//go:build unix

package clients

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/proc"
	"github.com/jatah-io/jatah/internal/testkit/proc/proctest"
	"github.com/jatah-io/jatah/internal/testkit/testca"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

var packages = flag.Bool("packages", false, "run TestScenarios, which needs the tools of .ci/run")

// The scenarios share one cluster, so those that damage it come last. If a scenario has a signal, node 0 gets it when
// all clients have called scene.fault.
var scenarios = []struct {
	name   string
	run    func(*scene)
	signal syscall.Signal
}{
	{name: "every call", run: everyCall},
	{name: "bad input", run: badInput},
	{name: "token and TLS", run: tokenAndTLS},
	{name: "responses", run: sameResponses},
	{name: "hang-up", run: hangUp},
	{name: "lost response", run: lostResponse},
	{name: "no owner", run: noOwner},
	{name: "all nodes down", run: allDown},
	{name: "stalled node", run: stalledNode, signal: syscall.SIGSTOP},
	{name: "kill -9", run: killedNode, signal: syscall.SIGKILL},
}

const token = "0123456789abcdef0123456789abcdef"

// A scene is one scenario with one client.
type scene struct {
	*testing.T
	*driver
	cluster        *cluster
	secure, caFile string // a separate node with a token and TLS
	fault          func()
}

func TestScenarios(t *testing.T) {
	if !*packages {
		t.Skip("needs -packages")
	}
	program := buildNode(t)
	ca := testca.New(t, t.TempDir(), "ca.pem")
	ca.Sign("node", time.Now().Add(time.Hour))
	file := func(name, content string) string {
		path := filepath.Join(ca.Dir, name)
		check(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	const limits = `limits:
- {name: api, rate: 100/day, mode: strict, plans: {pro: {rate: 200/day}}}
- {name: web, rate: 2/day, mode: strict}
- {name: fast, rate: 10/s, burst: 1}
- {name: site, rate: 10/s, burst: 1}
- {name: child, rate: 100/s, parent: site}
- {name: local, rate: 300/day, mode: split}
`
	secure, caFile := proctest.Addresses(t, 1)[0], filepath.Join(ca.Dir, "ca.pem")
	drivers := startDrivers(t, caFile)
	probe, err := client.New(client.Config{Addrs: []string{"https://" + secure}, CAFile: caFile})
	check(t, err)
	file("tokens", "tokens: [{name: web, role: take, token: "+token+"}]")
	proctest.Start(t, proc.Spec{Program: program, Ready: probe.Ready, Args: []string{"serve", "--http", secure, "--config",
		file("secure.yaml", limits+"tokens_file: tokens\ntls: {cert_file: node.pem, key_file: node-key.pem}")}})
	c := startCluster(t, program, false, "--config", file("jatah.yaml", limits))

	for _, scenario := range scenarios {
		t.Run(scenario.name, func(t *testing.T) {
			c.waitForAll(t)
			var ready, done sync.WaitGroup
			ready.Add(len(drivers))
			signal := sync.OnceValue(func() error {
				ready.Wait()
				return c.processes[0].Signal(scenario.signal)
			})
			for _, d := range drivers {
				done.Go(func() {
					arrive := sync.OnceFunc(ready.Done)
					defer arrive()
					t.Run(d.name, func(t *testing.T) {
						s := &scene{t, d, c, "https://" + secure, caFile, func() {
							arrive()
							check(t, signal())
						}}
						s.connect(op{Addrs: c.http})
						scenario.run(s)
					})
				})
			}
			done.Wait()
			c.processes[0].Signal(syscall.SIGCONT) // fails after a kill
		})
	}
}

func (s *scene) do(o op) reply {
	s.Helper()
	r, err := s.call(o)
	check(s.T, err)
	return r
}

// connect replaces the client. Its default timeout is too long for a slow machine to matter.
func (s *scene) connect(o op) {
	o.Op, o.Timeout = "new", cmp.Or(o.Timeout, 30_000)
	if r := s.do(o); r.Error != "" {
		s.Fatalf("creating the client: %s", r.Detail)
	}
}

// op returns a call for the scene's own key.
func (s *scene) op(name, limit string, cost int64) op {
	return op{Op: name, Limit: limit, Key: client.Key{s.Name(), "é &+"}, Cost: cost}
}

func (r reply) outcome() string {
	if r.Allowed {
		return "allowed"
	}
	return cmp.Or(r.Error, "denied")
}

func (s *scene) want(o op, want string) {
	s.Helper()
	if r := s.do(o); r.outcome() != want {
		s.Errorf("%s of %d from %s: got %s %s, want %s", o.Op, o.Cost, o.Limit, r.outcome(), r.Detail, want)
	}
}

func (s *scene) wantLeft(want int64) {
	s.Helper()
	if r := s.do(s.op("peek", "api", 0)); r.Remaining != want {
		s.Errorf("peek: got %+v, want %d left", r, want)
	}
}

// direct returns a Go client for one node.
func (s *scene) direct(addr string) *client.Client {
	c, err := client.New(client.Config{Addrs: []string{addr}, Timeout: time.Minute})
	check(s.T, err)
	return c
}

func (s *scene) app(framework, limit string, failOpen bool) (url string) {
	return s.do(op{Op: "serve", Framework: framework, Limit: limit, FailOpen: failOpen}).URL
}

func (s *scene) reported() int64 { return s.do(op{Op: "errors"}).Count }

// waits matches the durations in a response, which depend on the clock.
var waits = regexp.MustCompile(`(;t=|Reset: |After: |_ms":)\d+`)

// visit returns the status of a response, followed by everything that the middleware has put into it.
func visit(ctx context.Context, url, key, accept string) string {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err.Error()
	}
	r.Header = http.Header{"X-Key": {key}, "Accept": {accept}, "Origin": {"https://example.com"}}
	resp, err := web.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	var b strings.Builder
	fmt.Fprintln(&b, resp.StatusCode)
	resp.Header.WriteSubset(&b, map[string]bool{
		"Connection": true, "Content-Length": true, "Date": true, "Etag": true, "Server": true, "X-Powered-By": true,
		"Content-Type": resp.StatusCode == http.StatusOK,
	})
	io.Copy(&b, resp.Body)
	return waits.ReplaceAllString(b.String(), "${1}N")
}

// wantStatus checks that each framework reports a request without a decision, and responds with the status.
func (s *scene) wantStatus(limit string, failOpen bool, key, want string) {
	s.Helper()
	for _, framework := range s.frameworks {
		url := s.app(framework, limit, failOpen)
		before := s.reported()
		got := visit(s.Context(), url, key, "*/*")
		if n := s.reported() - before; !strings.HasPrefix(got, want) || n != 1 {
			s.Errorf("%s: got %d reports and %s, want 1 and %s", framework, n, got, want)
		}
	}
}

func everyCall(s *scene) {
	s.want(s.op("take", "api", 10), "allowed")
	s.want(s.op("take", "api", 95), "denied")
	s.want(s.op("refund", "api", 4), "allowed")
	s.want(s.op("charge", "api", 14), "allowed")
	s.wantLeft(80)
	both := op{Op: "take_all", Takes: []op{s.op("", "api", 5), s.op("", "web", 2)}}
	s.want(both, "allowed")
	s.want(both, "denied")
	s.wantLeft(75)
	reserve := s.op("reserve", "api", 20)
	s.want(reserve, "allowed")
	s.wantLeft(75)
	reserve.Commit = 7
	s.want(reserve, "allowed")
	s.want(s.op("reserve", "api", 99), "denied")
	s.wantLeft(68)
	s.want(op{Op: "take", Limit: "api", Key: client.Key{s.Name()}, Cost: 150, Plan: "pro"}, "allowed")

	for range 3 {
		s.want(s.op("wait", "fast", 1), "allowed")
	}
	for range 3 { // nothing is booked under a parent, so these must retry
		s.want(s.op("wait", "child", 1), "allowed")
	}
	s.want(s.op("wait", "api", 101), "invalid")
	late := s.op("wait", "api", 100)
	late.Deadline = 30_000
	s.want(late, "deadline")
}

func badInput(s *scene) {
	s.want(s.op("take", "unknown", 1), "invalid")
	s.want(s.op("take", "api", -1), "invalid")
	s.wantStatus("unknown", true, "u", "500")
	for _, key := range []string{"", strings.Repeat("k", 2000)} {
		s.want(op{Op: "take", Limit: "api", Key: client.Key{key}, Cost: 1}, "invalid")
		s.wantStatus("api", true, key, "400")
	}
}

func tokenAndTLS(s *scene) {
	s.connect(op{Addrs: []string{s.secure}, CAFile: s.caFile, Token: token})
	s.want(s.op("take", "api", 1), "allowed")
	s.connect(op{Addrs: []string{s.secure}, CAFile: s.caFile, Token: "wrong"})
	s.want(s.op("take", "api", 1), "invalid")
	s.wantStatus("api", true, "u", "500")
	wrongName := strings.Replace(s.secure, "127.0.0.1", "localhost", 1)
	s.connect(op{Addrs: []string{wrongName}, CAFile: s.caFile, Token: token})
	s.want(s.op("take", "api", 1), "unavailable")
	redirect := http.RedirectHandler("http://"+s.cluster.http[0]+"/v1/take", http.StatusTemporaryRedirect)
	s.connect(op{Addrs: []string{serve(s.T, redirect.ServeHTTP)}, Token: token})
	s.wantStatus("api", true, "u", "500")
}

func sameResponses(s *scene) {
	node := testnode.Start(s.T, jatah.Config{}, jatah.Limit{Name: "web", Rate: jatah.PerDay(2)})
	limiter, _ := node.Lookup("web")
	admin := serve(s.T, httpapi.New(node, httpapi.Config{Access: httpapi.Access{InsecureAdmin: true}}).ServeHTTP)
	s.connect(op{Addrs: s.cluster.http[:1]}) // the node that learns of the block first
	for _, key := range s.frameworks {
		url := s.app(key, "web", true)
		embedded := serve(s.T, middleware.Limit(limiter, middleware.Constant(key))(app).ServeHTTP)
		compare := func(accept, part string) {
			got, want := visit(s.Context(), url, key, accept), visit(s.Context(), embedded, key, accept)
			if got != want || !strings.Contains(got, part) {
				s.Errorf("%s: got\n%s\nwant, with %q,\n%s", key, got, part, want)
			}
		}
		compare("*/*", "Remaining: 1")
		compare("text/html", "Remaining: 0")
		compare("*/*", "rate-limited")
		compare("text/html,*/*;q=0.8", "<p>Try again in 12 hours.</p>")
		for _, addr := range []string{admin, s.cluster.http[0]} {
			block := map[string]any{"limit": "web", "key": key, "block": true}
			_, err := s.direct(addr).Do(s.Context(), http.MethodPut, "/v1/overrides", block)
			check(s.T, err)
		}
		compare("*/*", `"blocked":true`)
		compare("text/html", "<p>Try again later.</p>")
	}
}

// proxy returns an address that forwards to a node, and calls hold before it passes the response on.
func (s *scene) proxy(node int, hold func()) string {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.cluster.http[node]})
	forward.ModifyResponse = func(*http.Response) error {
		hold()
		return nil
	}
	return serve(s.T, forward.ServeHTTP)
}

// A visitor leaves during the decision. The middleware must not take that for an outage.
func hangUp(s *scene) {
	for _, framework := range s.frameworks {
		ctx, leave := context.WithCancel(s.Context())
		s.connect(op{Addrs: []string{s.proxy(0, func() {
			leave()
			time.Sleep(200 * time.Millisecond) // lets a faulty middleware notice
		})}})
		url, key := s.app(framework, "web", true), s.Name()+framework
		before := s.reported()
		visit(ctx, url, key, "*/*")
		got := visit(s.Context(), url, key, "*/*")
		if n := s.reported() - before; n != 0 || !strings.Contains(got, "Remaining: 0") {
			s.Errorf("%s: got %d reports and %s, want none and both requests counted", framework, n, got)
		}
	}
}

// A crash rarely falls between a charge and its response, so this scenario forces that.
func lostResponse(s *scene) {
	var lose atomic.Bool
	drop := func() {
		if lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	}
	s.connect(op{Addrs: []string{s.proxy(0, drop), s.proxy(1, drop), s.proxy(2, drop)}})
	lose.Store(true)
	s.want(s.op("take", "api", 1), "uncertain")
	lose.Store(true)
	s.want(s.op("charge", "api", 10), "allowed")
	s.wantLeft(89)
}

// The limit's own fallback has denied, whatever the next node does.
func noOwner(s *scene) {
	var calls atomic.Int64
	cutOff := serve(s.T, func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) == 5 { // later than the retries of one take
			io.WriteString(w, `{"allowed":true}`)
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"type":"urn:jatah:problem:unavailable","reason":"no-owner"}`)
	})
	s.connect(op{Addrs: []string{cutOff}})
	s.want(s.op("wait", "api", 1), "allowed")
	s.connect(op{Addrs: append(proctest.Addresses(s.T, 2), cutOff)})
	s.wantStatus("api", true, "u", "503")
}

func allDown(s *scene) {
	s.connect(op{Addrs: proctest.Addresses(s.T, nodes)})
	s.want(s.op("take", "api", 1), "unavailable")
	s.wantStatus("api", false, "u", "503")
	s.wantStatus("api", true, "u", "200")
}

// startAtFirstNode replaces the client until it picks node 0. Under a split limit, only that node sees its take.
func (s *scene) startAtFirstNode(timeout int) {
	first := s.direct(s.cluster.http[0]).Limiter("local")
	tries := 0
	eventually(s.T, "the client starts at node 0", func() bool {
		tries++
		key := client.Key{fmt.Sprint(s.Name(), tries)}
		s.connect(op{Addrs: s.cluster.http, Timeout: timeout})
		r := s.do(op{Op: "take", Limit: "local", Key: key, Cost: 60})
		return r.Allowed && !first.Take(s.Context(), key, 60).OK
	})
}

func stalledNode(s *scene) {
	s.startAtFirstNode(4000)
	s.fault()
	// A signal takes a moment to stop all threads.
	take := s.op("take", "local", 1)
	eventually(s.T, "a take meets the stall", func() bool { return s.do(take).Error == "uncertain" })
	for range 20 {
		s.want(take, "allowed")
	}
}

func killedNode(s *scene) {
	// A survivor owns the key, so that its count is exact.
	survivor := s.direct(s.cluster.http[1]).Limiter("api")
	take := s.op("take", "api", 1)
	var state client.State
	peek := func() bool {
		var err error
		state, err = survivor.Peek(s.Context(), take.Key)
		return err == nil
	}
	eventually(s.T, "node 1 owns the key", func() bool {
		take.Key[1] += "x"
		return peek() && state.Owner == "n1"
	})
	s.startAtFirstNode(0)
	got := map[string]int64{}
	for i := range 30 {
		if i == 10 {
			s.fault()
		}
		got[s.do(take).outcome()]++
	}
	eventually(s.T, "the owner responds", peek)
	if got["allowed"] < 29 || state.Spent > got["allowed"]+got["uncertain"] {
		s.Errorf("got %v and %d tokens spent, want at most one failure and nothing charged twice", got, state.Spent)
	}
}
