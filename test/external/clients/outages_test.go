//go:build unix

package clients

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// A crash rarely falls between a charge and its response, so this scenario forces that.
func lostResponse(s *scene) {
	var lose atomic.Bool
	drop := func(string) {
		if lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	}
	s.connect(op{Addrs: []string{s.proxy(0, drop), s.proxy(1, drop), s.proxy(2, drop)}})
	for _, call := range []struct {
		name       string
		cost, left int64
	}{{"take", 1, 99}, {"charge", 10, 89}, {"refund", 4, 93}} {
		lose.Store(true)
		s.want(s.op(call.name, "api", call.cost), "uncertain")
		s.wantLeft(call.left)
	}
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
	s.wantUndecided(layer{Limit: "api"}, "u", 503)
}

// Nodes that refuse connections and nodes that never respond lead to the same fallback, from the first request on.
func allDown(s *scene) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts for it
	check(s.T, err)
	defer silent.Close()
	for _, addrs := range [][]string{proctest.Addresses(s.T, nodes), {silent.Addr().String()}} {
		s.connect(op{Addrs: addrs, Timeout: 200})
		s.eachFramework(func(framework, key string) {
			url := s.app(framework, layer{Limit: "api"})
			before := s.reported()
			s.wantStatuses(url, key, []int{200, 200})
			s.wantStatuses(s.app(framework, layer{Limit: "api", Fallback: "deny"}), key, []int{503})
			if n := s.reported() - before; n != 3 {
				s.Errorf("%s: got %d reports, want 3", framework, n)
			}
			s.wantStatuses(url, "", []int{400})
		})
	}
	s.connect(op{Addrs: proctest.Addresses(s.T, nodes), Timeout: 2000})
	s.want(s.op("take", "api", 1), "unavailable")
}

// A health probe needs neither a key nor a node.
func skippedInOutage(s *scene) {
	s.connect(op{Addrs: proctest.Addresses(s.T, nodes), Timeout: 200})
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "api", Fallback: "deny", Functions: map[string]any{"skip": "X-Probe"}})
		s.wantStatuses(url, "", []int{200}, "X-Probe", "yes")
		s.wantStatuses(url, key, []int{503})
	})
}

// A decision that times out while others are answered is no outage. Otherwise, overload would give a plan that
// no node has seen the generous limit of a process that knows none.
func oneLateDecision(s *scene) {
	s.eachFramework(func(framework, key string) {
		arrived, release := make(chan struct{}), make(chan struct{})
		defer close(release)
		arrive := sync.OnceFunc(func() { close(arrived) })
		s.connect(op{Timeout: 2000, Addrs: []string{s.proxy(0, func(body string) {
			if strings.Contains(body, "held back") {
				arrive()
				<-release
			}
		})}})
		url := s.app(framework, layer{Limit: "large", Functions: map[string]any{"plan": "X-Plan"}})
		late := make(chan response, 1)
		go func() {
			late <- s.get(url, "held back", "X-Plan", "invented")
			arrive()
		}()
		<-arrived
		eventually(s.T, "the decision times out", func() bool {
			s.get(url, key)
			return len(late) > 0
		})
		if got := <-late; got.status != 503 {
			s.Errorf("%s: got %v, want 503", framework, got)
		}
	})
}

// The queue has a bound, and reaching it is no outage either. Only a limit that was learned admits anything.
func fullQueue(s *scene) {
	var flooding atomic.Bool
	release := make(chan struct{})
	s.connect(op{Timeout: 120_000, Addrs: []string{s.proxy(0, func(string) {
		if flooding.Load() {
			<-release
		}
	})}})
	s.want(s.op("take", "api", 1), "allowed")
	learned := map[string]string{}
	s.eachFramework(func(framework, key string) {
		learned[key] = s.app(framework, layer{Limit: "web"})
		s.wantStatuses(learned[key], key, []int{200})
	})
	flooding.Store(true)
	func() {
		defer close(release)
		s.want(s.op("flood", "local", 1), "unavailable")
		s.wantUndecided(layer{Limit: "api"}, "u", 503)
		for key, url := range learned {
			s.wantStatuses(url, key, []int{200, 200, 429})
		}
	}()
	eventually(s.T, "the queue has room", func() bool { return s.do(s.op("take", "api", 1)).Allowed })
}

// Takes, charges and refunds go on while each node restarts. None fails, and each counts once. The exception is a
// refund that its owner does not confirm in time, which is uncertain and counts at most once.
func rollingRestart(s *scene) {
	take, charge, refund := s.op("take", "large", 1), s.op("charge", "large", 1), s.op("refund", "large", 1)
	var calls []op
	const refundable = 9000
	for i := range 9 { // so that every node owns some keys, and calls begin at all moments
		call := []op{take, charge, refund}[i%3]
		call.Key, call.After = client.Key{fmt.Sprint(s.Name(), i)}, 7*i
		calls = append(calls, call)
		if call.Op == "refund" {
			s.want(op{Op: "take", Limit: "large", Key: call.Key, Cost: refundable}, "allowed")
		}
	}
	defer s.keepPermit()()
	var rounds int64
	uncertain := make([]int64, len(calls))
	for restarting := true; restarting && !s.Failed(); rounds++ {
		select {
		case <-s.faultDone:
			restarting = false
		default:
		}
		for i, r := range s.together(calls) {
			if calls[i].Op == "refund" && r.outcome() == "uncertain" {
				uncertain[i]++
			} else if r.outcome() != "allowed" || r.Error != "" {
				s.Errorf("%s in round %d: got %s %s", calls[i].Op, rounds, r.outcome(), r.Detail)
			}
		}
		s.startFault()
	}
	for i, call := range calls {
		want := rounds
		if call.Op == "refund" {
			want = refundable - rounds
		}
		if got := s.state("large", call.Key...).Spent; got < want || got > want+uncertain[i] {
			s.Errorf("after %d calls of %s, %d of them uncertain: got %d tokens spent, want %d",
				rounds, call.Op, uncertain[i], got, want)
		}
	}
}

// A client that was idle has missed the warning, and its open connection leads to a process that has ended.
func restartWhileIdle(s *scene) {
	s.want(s.op("take", "api", 1), "allowed")
	s.fault()
	s.want(s.op("take", "api", 1), "allowed")
	s.wantLeft(98)
}

// restartEach restarts one node at a time, and checks that each warns a plain HTTP client before it hangs up.
func restartEach(t *testing.T, c *cluster) {
	for i := range nodes {
		conn, err := net.Dial("tcp", c.http[i])
		check(t, err)
		warned := make(chan error, 1)
		check(t, takeOn(conn, func(*http.Response) bool { return true }))
		go func() {
			defer conn.Close()
			warned <- takeOn(conn, func(resp *http.Response) bool { return resp.Close })
		}()
		check(t, c.processes[i].Stop())
		if err := <-warned; err != nil {
			t.Errorf("node %d closed a busy connection of a plain HTTP client without warning: %v", i, err)
		}
		c.start(i)
		c.waitForAll(t)
	}
}

// takeOn sends takes over one connection until done accepts a response.
func takeOn(conn net.Conn, done func(*http.Response) bool) error {
	const body = `{"limit":"local","key":"plain HTTP"}`
	for responses := bufio.NewReader(conn); ; time.Sleep(20 * time.Millisecond) {
		fmt.Fprintf(conn, "POST /v1/take HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\n"+
			"Content-Length: %d\r\n\r\n%s", conn.RemoteAddr(), len(body), body)
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			return err
		}
		if err := resp.Body.Close(); err != nil || done(resp) {
			return err
		}
	}
}

func stallFirst(t *testing.T, c *cluster) {
	check(t, c.processes[0].Signal(syscall.SIGSTOP))
	t.Cleanup(func() { check(t, c.processes[0].Signal(syscall.SIGCONT)) })
}

func killFirst(t *testing.T, c *cluster) { check(t, c.processes[0].Signal(syscall.SIGKILL)) }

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
	defer s.keepVisiting()()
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
	defer s.keepPermit()()
	defer s.keepVisiting()()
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
