//go:build unix

package clients

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const page = "https://shop.example"

// preflight sends a preflight. The application answers it if the path is /cors, and otherwise ignores the method.
func (s *scene) preflight(url, path string, headers ...string) response {
	headers = append(headers, "Origin", page, "Access-Control-Request-Method", "POST")
	return send(s.Context(), http.MethodOptions, url, path, headers...)
}

// newAddress returns a public address that no other visitor has.
func newAddress() string {
	n := visitors.Add(1)
	return fmt.Sprintf("198.18.%d.%d", n/256, n%256)
}

// preflightsAtOnce returns how many of n simultaneous preflights of an address have passed.
func (s *scene) preflightsAtOnce(n int, url, path, address string) int64 {
	var passed atomic.Int64
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			if s.preflight(url, path, "X-Forwarded-For", address).status == 200 {
				passed.Add(1)
			}
		})
	}
	all.Wait()
	return passed.Load()
}

// A page on another origin gets its whole quota and can read the denial, but preflights are not free without bound.
func preflights(s *scene) {
	const freeBurst, freePerSecond = 100, 50
	s.eachFramework(func(framework, key string) {
		start := time.Now()
		url := s.app(framework, layer{Limit: "web"})
		preflight := func(headers ...string) response { return s.preflight(url, "/cors", headers...) }
		for _, want := range []int{200, 200, 429} {
			if got := preflight(); got.status != 200 || got.body != "" {
				s.Errorf("%s: a preflight got %v, want 200 without the application's body", framework, got)
			}
			got := s.get(url, key, "Origin", page)
			if got.status != want || want == 429 && len(got.header.Values("Access-Control-Allow-Origin")) != 1 {
				s.Errorf("%s: got %v, want a %d that the page can read", framework, got, want)
			}
		}
		for _, forged := range []string{"Cookie", "Authorization", "X-Http-Method-Override"} {
			if got := preflight("X-Key", key, forged, "POST"); got.status != 429 {
				s.Errorf("%s: a preflight with %s got %v, want it to count", framework, forged, got)
			}
		}

		// On a slow machine the bucket refills during the flood, so the upper bound grows with the time.
		var passed atomic.Int64
		passed.Store(3)
		var flood sync.WaitGroup
		for range 4 {
			flood.Go(func() {
				for passed.Load() < 3*freeBurst && preflight().status == 200 {
					passed.Add(1)
				}
			})
		}
		flood.Wait()
		most := freeBurst + int64(freePerSecond*time.Since(start).Seconds())
		if n := passed.Load(); n < freeBurst || n > most {
			s.Errorf("%s: %d preflights passed, want %d to %d", framework, n, freeBurst, most)
		}
	})
}

// The handler ignores the method, so each forged preflight makes it do its work. They get the limit of 2, one by one
// or at once. They take nothing from the address's other requests, and an office sends any number of real ones.
func forgedPreflights(s *scene) {
	s.eachFramework(func(framework, _ string) {
		url := s.app(framework, layer{Limit: "planless", ByAddress: true})
		patient, hasty, office := newAddress(), newAddress(), newAddress()
		for i, want := range []int{200, 200, 429, 429} {
			if got := s.preflight(url, "/", "X-Forwarded-For", patient); got.status != want {
				s.Errorf("%s: forged preflight %d got %v, want %d", framework, i+1, got, want)
			}
		}
		s.wantStatuses(url, "", []int{200, 200, 429}, "X-Forwarded-For", patient)
		if n := s.preflightsAtOnce(10, url, "/", hasty); n != 2 {
			s.Errorf("%s: %d of 10 simultaneous forged preflights passed, want 2", framework, n)
		}
		if n := s.preflightsAtOnce(35, url, "/cors", office); n != 35 {
			s.Errorf("%s: %d of the 35 preflights of an office passed", framework, n)
		}
		if spent := s.state("planless", "preflight", office).Spent; spent != 0 {
			s.Errorf("%s: real preflights have spent %d tokens", framework, spent)
		}
	})
}

// A preflight that has failed is paid for at its own price, and the real ones after it are free again.
func paidPreflight(s *scene) {
	var marked atomic.Bool
	s.connect(op{Addrs: []string{s.proxy(0, func(body string) {
		if strings.Contains(body, `"preflight":true`) {
			marked.Store(true)
		}
	})}})
	s.eachFramework(func(framework, _ string) {
		url, address := s.app(framework, layer{Limit: "priced"}), newAddress()
		for _, path := range []string{"/export", "/cors", "/cors"} {
			if got := s.preflight(url, path, "X-Forwarded-For", address); got.status != 200 {
				s.Errorf("%s: the preflight for %s got %v", framework, path, got)
			}
		}
		if spent := s.state("priced", "preflight", address).Spent; spent != 40 {
			s.Errorf("%s: spent %d tokens, want 40", framework, spent)
		}
	})
	if !marked.Load() {
		s.Error("no take was marked as a preflight, so each has charged the parents")
	}
}

// The default quota is 2, and the customer's plan has 20. A router's answer with Allow is free, whatever its size. An
// answer that shows no sign of CORS, as when a proxy adds the headers, counts under that plan, also in an outage.
func customersPreflights(s *scene) {
	s.eachFramework(func(framework, _ string) {
		node := httptest.NewServer(s.forwarder())
		defer node.Close()
		s.connect(op{Addrs: []string{node.URL}})
		app := s.app(framework, layer{Limit: "paid", Functions: map[string]any{"plan": "pro"}})
		passes := func(path string) (n int) {
			address := newAddress()
			for n < 30 && s.preflight(app, path, "X-Forwarded-For", address).status == 200 {
				n++
			}
			return n
		}
		if routed, unmarked := passes("/routed"), passes("/"); routed != 30 || unmarked != 20 {
			s.Errorf("%s: %d preflights with Allow passed and %d without, want 30 and 20", framework, routed, unmarked)
		}
		node.Close()
		if n := passes("/"); n != 20 {
			s.Errorf("%s: %d preflights passed in an outage, want 20", framework, n)
		}
	})
}
