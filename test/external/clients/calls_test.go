//go:build unix

package clients

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
)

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
	upgraded, suspended := s.op("peek", "api", 0), s.op("charge", "api", 1)
	upgraded.Plan, suspended.Plan = "pro", "suspended"
	if r := s.do(upgraded); r.Remaining != 175 {
		s.Errorf("peek under a plan: got %+v, want 175 left", r)
	}
	s.want(suspended, "invalid")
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

func (s *scene) takeAndRefund(takes ...op) {
	s.Helper()
	s.want(op{Op: "take_and_refund", Takes: takes}, "allowed")
}

// A refund returns what its take has paid: all if it was admitted, and nothing if any take of its call was denied.
func refundsOfTakes(s *scene) {
	s.want(s.op("take", "api", 60), "allowed")
	for _, takes := range [][]op{
		{s.op("", "api", 30)}, {s.op("", "api", 50)}, {s.op("", "api", 30), s.op("", "web", 3)},
	} {
		s.takeAndRefund(takes...)
		s.wantLeft(40)
	}
}

func refundInDryRun(s *scene) {
	s.want(s.op("take", "trial", 9), "allowed")
	s.takeAndRefund(s.op("", "trial", 5))
	if r := s.do(s.op("peek", "trial", 0)); r.Remaining != 1 {
		s.Errorf("got %+v, want 1 left", r)
	}
}

// A take that passes only by dry run has still paid its parent. Without their refunds, these would use that up.
func refundUnderParent(s *scene) {
	for range 6 {
		s.takeAndRefund(s.op("", "trial-child", 200))
	}
	s.want(s.op("take", "trial-child", 200), "allowed")
}

func badInput(s *scene) {
	s.want(s.op("take", "unknown", 1), "invalid")
	s.want(s.op("take", "api", -1), "invalid")
	s.wantUndecided(layer{Limit: "unknown"}, "u", 500)
	for _, key := range []string{"", strings.Repeat("k", 2000)} {
		s.want(op{Op: "take", Limit: "api", Key: client.Key{key}, Cost: 1}, "invalid")
	}
	s.wantUndecided(layer{Limit: "api"}, "", 400)
}

func tokenAndTLS(s *scene) {
	s.connect(op{Addrs: []string{s.secure}, CAFile: s.caFile, Token: token})
	s.want(s.op("take", "api", 1), "allowed")
	s.connect(op{Addrs: []string{s.secure}, CAFile: s.caFile, Token: "wrong"})
	s.want(s.op("take", "api", 1), "invalid")
	s.wantUndecided(layer{Limit: "api"}, "u", 500)
	wrongName := strings.Replace(s.secure, "127.0.0.1", "localhost", 1)
	s.connect(op{Addrs: []string{wrongName}, CAFile: s.caFile, Token: token})
	s.want(s.op("take", "api", 1), "unavailable")
	redirect := http.RedirectHandler("http://"+s.cluster.http[0]+"/v1/take", http.StatusTemporaryRedirect)
	s.connect(op{Addrs: []string{serve(s.T, redirect.ServeHTTP)}, Token: token})
	s.wantUndecided(layer{Limit: "api"}, "u", 500)
}

// A charge gets ten timeouts, although the session tickets of a new connection look like the start of a response.
func slowChargeOverTLS(s *scene) {
	slow := s.serveTLS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(1500 * time.Millisecond)
		decider(`{"allowed":true}`)(w, r)
	}), tls.NoClientCert)
	s.connect(op{Addrs: []string{slow}, CAFile: s.caFile, Timeout: 1000})
	s.want(s.op("charge", "api", 1), "allowed")
}

// A misspelled option that was ignored would silently change what is limited.
func unknownOptions(s *scene) {
	misspelled := map[string]any{"plna": "pro"}
	for _, name := range []string{"take", "wait", "charge", "refund", "peek"} {
		call := s.op(name, "api", 1)
		call.Extra = misspelled
		s.want(call, "invalid")
	}
	s.wantLeft(100)
	for _, framework := range s.frameworks {
		for _, l := range []layer{{Limit: "api", Values: misspelled}, {Limit: "api", Fallback: "allow"}} {
			s.want(op{Op: "serve", Framework: framework, Layers: []layer{l}}, "invalid")
		}
	}
	s.want(op{Op: "new", Addrs: s.cluster.http, Extra: misspelled}, "invalid")
}

// 500 takes at once share a few requests, and each caller gets its own decision.
func burst(s *scene) {
	const callers, tokens, maxInFlight = 500, 300, 4
	var mu sync.Mutex
	var requests, inFlight, peak int
	s.connect(op{Addrs: []string{s.proxy(0, func(string) {
		mu.Lock()
		requests++
		inFlight++
		peak = max(peak, inFlight)
		mu.Unlock()
		time.Sleep(200 * time.Millisecond) // lets takes queue up
		mu.Lock()
		inFlight--
		mu.Unlock()
	})}})
	balances, denied := map[int64]bool{}, 0
	for _, r := range s.together(slices.Repeat([]op{s.op("take", "burst", 1)}, callers)) {
		switch r.outcome() {
		case "allowed":
			balances[r.Remaining] = true
		case "denied":
			denied++
		default:
			s.Fatalf("a take failed: %s", r.Detail)
		}
		hasHeaders := s.name != "go"
		if hasHeaders && !strings.Contains(r.RateLimit, fmt.Sprintf(";r=%d;", r.Remaining)) {
			s.Fatalf("got the header %q with %d tokens left", r.RateLimit, r.Remaining)
		}
	}
	if len(balances) != tokens || denied != callers-tokens {
		s.Errorf("got %d different balances and %d denials, want %d and %d",
			len(balances), denied, tokens, callers-tokens)
	}
	mu.Lock()
	defer mu.Unlock()
	if requests > callers/2 || peak > maxInFlight {
		s.Errorf("%d takes needed %d requests, %d of them at once", callers, requests, peak)
	}
}

// Callers that are wrong or give up fail alone, although they share a batch with others.
func badCaller(s *scene) {
	s.connect(op{Addrs: []string{s.proxy(0, func(string) { time.Sleep(300 * time.Millisecond) })}})
	good := s.op("take", "api", 1)
	bad := []op{
		s.op("take", "unknown", 1),
		s.op("take", "api", -1),
		{Op: "take", Limit: "api", Key: client.Key{""}, Cost: 1},
		{Op: "take", Limit: "api", Key: client.Key{strings.Repeat("k", 2<<20)}, Cost: 1},
		{Op: "take", Limit: strings.Repeat("l", 2<<20), Key: good.Key, Cost: 1},
	}
	if slices.Contains(dynamic, s.name) {
		for _, cost := range []any{"NaN", 1.5, "one", 1e30} {
			bad = append(bad, op{Op: "take", Limit: "api", Key: good.Key, Extra: map[string]any{"cost": cost}})
		}
		bad = append(bad, op{Op: "take", Limit: "api", Key: good.Key, Cost: 1, Extra: map[string]any{"plan": 7}})
	}
	impatient := s.op("take", "large", 1)
	impatient.GiveUp = 100
	var calls []op
	for _, call := range bad {
		calls = append(calls, impatient, good, call)
	}
	for i, r := range s.together(calls) {
		if want := [...]string{"", "allowed", "invalid"}[i%3]; want != "" && r.outcome() != want {
			s.Errorf("call %d: got %s %.200s, want %s", i, r.outcome(), r.Detail, want)
		}
	}
	s.wantLeft(100 - int64(len(bad)))
}

// If each caller that gives up left its booking behind, the next one would wait for 40 seconds.
func cancelledWaiters(s *scene) {
	wait := s.op("wait", "slow", 1)
	var calls []op
	for i := range 40 {
		call := wait
		call.After, call.GiveUp = 25*i, 100
		calls = append(calls, call)
	}
	s.together(calls)
	wait.Deadline = 15_000
	s.want(wait, "allowed")
}

// The application blocks its event loop for longer than the timeout, on a new connection and then on an open one.
func busyEventLoop(s *scene) {
	s.connect(op{Addrs: s.cluster.http, Timeout: 2000})
	take := s.op("take", "api", 1)
	take.Block = 2200
	s.want(take, "allowed")
	s.want(take, "allowed")
	s.wantLeft(98)
}

// The environment of every driver names a proxy that refuses connections; see startDrivers.
func hostNetwork(s *scene) {
	var requests atomic.Int64
	addr := s.proxy(0, func(string) { requests.Add(1) })
	// Go never proxies 127.0.0.1, but 0.0.0.0 leads to the same place.
	// Where localhost has the address ::1 too, nothing listens there.
	for _, host := range []string{"0.0.0.0", "localhost"} {
		s.connect(op{Addrs: []string{strings.Replace(addr, "127.0.0.1", host, 1)}})
		s.want(s.op("take", "api", 1), "allowed")
	}
	if n := requests.Load(); n != 2 {
		s.Errorf("the node got %d requests, want 2", n)
	}
}

// Jest, and Node before 20.19 and 22.12, cannot require an ES module.
func commonJS(s *scene) { s.want(op{Op: "require"}, "allowed") }
