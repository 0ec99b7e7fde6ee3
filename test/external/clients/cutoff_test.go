//go:build unix

package clients

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
)

const allowedByShare = `{"allowed":true,"source":"fallback"}`

// The visitor has not sent too much. So the fallback of the middleware does not hold the denial against it either.
func emptyShare(s *scene) {
	const denial = `{"allowed":false,"source":"fallback","empty_share":true,"cost":1,"retry_after_ms":60000,
"headers":{"Retry-After":"60"},"local":{"buckets":[{"burst":5,"per_second":0.001}]}}`
	s.eachFramework(func(framework, key string) {
		var down atomic.Bool
		s.connect(op{Addrs: []string{serve(s.T, func(w http.ResponseWriter, r *http.Request) {
			if down.Load() {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			decider(denial)(w, r)
		})}})
		url := s.app(framework, layer{Limit: "api", Functions: map[string]any{"plan": "X-Plan"}})
		for range 2 { // the second comes from memory
			got := s.get(url, key)
			if got.status != 503 || got.header.Get("Retry-After") == "" || !strings.Contains(got.body, "problem:unavailable") {
				s.Errorf("%s: got %v, want a 503 with Retry-After", framework, got)
			}
		}
		s.wantStatuses(url, key+"other", []int{503}, "X-Plan", "pro")
		down.Store(true)
		s.wantStatuses(url, key, []int{200}, "X-Plan", "pro")
	})
}

// A client leaves a server without a lease, but only once. Otherwise it would collect the share of each server.
func cutOffServers(s *scene) {
	var takes [3]atomic.Int64
	var addrs []string
	for i := range takes {
		addrs = append(addrs, serve(s.T, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				takes[i].Add(1)
			}
			decider(allowedByShare, "Jatah-No-Lease", "true")(w, r)
		}))
	}
	s.connect(op{Addrs: addrs})
	for range 5 {
		s.want(s.op("take", "api", 1), "allowed")
	}
	servers := map[int64]int{}
	for i := range takes {
		servers[takes[i].Load()]++
	}
	if servers[1] != 1 || servers[4] != 1 {
		s.Errorf("the numbers of servers by their takes are %v, want one with 1 and one with 4", servers)
	}
}

// Behind a load balancer, only a new connection leads to another server.
func cutOffBehindBalancer(s *scene) {
	var first sync.Map
	s.connect(op{Addrs: []string{serve(s.T, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			http.NotFound(w, r)
		} else if peer, _ := first.LoadOrStore("peer", r.RemoteAddr); peer == r.RemoteAddr {
			decider(`{"allowed":false,"source":"fallback"}`, "Jatah-No-Lease", "true")(w, r)
		} else {
			decider(allowedByShare)(w, r)
		}
	})}})
	for _, want := range []string{"denied", "allowed", "allowed"} {
		s.want(s.op("take", "api", 1), want)
	}
}
