//go:build unix

package clients

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func sameResponses(s *scene) {
	node := testnode.Start(s.T, testnode.Config{}, jatah.Limit{Name: "web", Rate: jatah.PerDay(2)})
	limiter, _ := node.Lookup("web")
	admin := serve(s.T, httpapi.New(node, httpapi.Config{Access: httpapi.Access{InsecureAdmin: true}}).ServeHTTP)
	s.connect(op{Addrs: s.cluster.http[:1]}) // the node that learns of the block first
	for _, key := range s.frameworks {
		url := s.app(key, layer{Limit: "web"})
		embedded := serve(s.T, middleware.Limit(limiter, middleware.Constant(key))(app).ServeHTTP)
		compare := func(accept, part string) {
			got, want := visit(s.Context(), url, key, accept), visit(s.Context(), embedded, key, accept)
			if got != want || !strings.Contains(got, part) {
				s.Errorf("%s: got\n%s\nwant, with %q,\n%s", key, got, part, want)
			}
		}
		compare("*/*", "Remaining: 1")
		compare("text/html", "Remaining: 0")
		compare("*/*", `"detail":"Too many requests; try again in N seconds."`)
		compare("text/html,*/*;q=0.8", "<p>Try again in 12 hours.</p>")
		for _, addr := range []string{admin, s.cluster.http[0]} {
			s.block(addr, "web", key)
		}
		time.Sleep(denialMemory)
		compare("*/*", `"blocked":true`)
		compare("text/html", "<p>The operator of this service has blocked these requests.</p>")
	}
}

// A browser learns what the JSON body says: that a cost above the burst never passes.
func pageOfAnImpossibleCost(s *scene) {
	node := testnode.Start(s.T, testnode.Config{}, jatah.Limit{Name: "web", Rate: jatah.PerDay(2)})
	limiter, _ := node.Lookup("web")
	for _, framework := range s.frameworks {
		key := "costly-" + framework
		rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{
			{Limiter: limiter, Key: middleware.Constant(key), Cost: middleware.Fixed(3)},
		}}}})
		if err != nil {
			s.Fatal(err)
		}
		for _, url := range []string{
			s.app(framework, layer{Limit: "web", Values: map[string]any{"cost": 3}}),
			serve(s.T, rules.Middleware(app).ServeHTTP),
		} {
			const want = "<p>The limit does not allow this request, and waiting will not help.</p>"
			if got := visit(s.Context(), url, key, "text/html"); !strings.Contains(got, want) {
				s.Errorf("%s: want %q in\n%s", key, want, got)
			}
		}
	}
}

// visitors numbers the keys that cannot contain the name of a test.
var visitors atomic.Int64

// One visitor is one key, although its port or the end of its IPv6 address changes.
func addressKeys(s *scene) {
	for _, framework := range s.frameworks {
		n := visitors.Add(1)%255 + 1
		url := s.app(framework, layer{Limit: "web", ByAddress: true})
		for key, addresses := range map[string][3]string{
			"198.51.100.N":      {"198.51.100.N", "198.51.100.N:4000", "::ffff:198.51.100.N"},
			"2001:db8:1:N::/64": {"2001:db8:1:N::1", "2001:DB8:1:N:a:b:c:d", "[2001:db8:1:N::3]:4000"},
		} {
			own := strings.NewReplacer("N", fmt.Sprint(n)).Replace
			for i, status := range []int{200, 200, 429} {
				s.wantStatuses(url, "", []int{status}, "X-Forwarded-For", own(addresses[i]))
			}
			s.wantSpent("web", own(key), 2)
		}
	}
	for address, want := range map[string]string{
		"203.0.113.7:80": "203.0.113.7", "::ffff:cb00:7107": "203.0.113.7", "::1": "::/64",
		"2001:0db8:0:0:1::": "2001:db8::/64", "2001:0:0:1:2::": "2001:0:0:1::/64", "fe80::1%eth0": "fe80::/64",
		"192.0.2.1, 203.0.113.7": "203.0.113.7", "forged,192.0.2.1,[::1]:80": "::/64", "192.0.2.1,": "unknown",
		// CloudFront adds a port without brackets.
		"2001:db8:1:2:3:4:5:6:46532": "2001:db8:1:2::/64", "2001:db8:1:2:3:4:5:6:80": "2001:db8:1:2::/64",
		"2001:db8::3:4:5:6:9985": "2001:db8::/64", "2001:db8:1::46532": "unknown", "2001:db8:1:::80": "2001:db8:1::/64",
		"2001:db8::3:4:5:6:a": "2001:db8:0:3::/64", "2001::2:3:4:5:6": "2001:0:0:2::/64", "1:2:3:4:5:6::7": "1:2:3:4::/64",
	} {
		if got := s.do(op{Op: "address_key", Addrs: []string{address}}).Key; got != want {
			s.Errorf("the key of %s is %q, want %q", address, got, want)
		}
	}
}

// An option means the same as a value, as a function and as an async function, and a key may be a number.
func valuesAndFunctions(s *scene) {
	s.eachFramework(func(framework, _ string) {
		for form := range 3 {
			number := visitors.Add(1)
			options := map[string]any{"key": number, "cost": 3, "plan": "pro", "skip": false}
			l := layer{Limit: "web", Functions: options, Async: form == 2}
			if form == 0 {
				l = layer{Limit: "web", Values: options}
			}
			s.wantStatuses(s.app(framework, l), "", []int{200, 429})
			s.wantSpent("web", fmt.Sprint(number), 3)
		}
	})
}

// The key is checked first, so that the other functions can rely on it.
func missingKey(s *scene) {
	s.wantUndecided(layer{Limit: "api", Functions: map[string]any{"plan": "throw"}}, "", 400)
}

// On both sides of the greatest length, a visitor has the key that the embedded middleware gives it.
func longKeys(s *scene) {
	node := testnode.Start(s.T, testnode.Config{}, jatah.Limit{Name: "web", Rate: jatah.PerDay(1)})
	limiter, _ := node.Lookup("web")
	s.eachFramework(func(framework, name string) {
		for _, c := range []struct {
			prefix string
			bytes  int
			hashed bool
		}{
			{"", jatah.MaxKey, false},
			{"", jatah.MaxKey + 1, true},
			{strings.Repeat("€", 320), jatah.MaxKey + 1, true},
		} {
			key := (c.prefix + name + strings.Repeat("k", c.bytes))[:c.bytes]
			want := []string{key}
			if c.hashed {
				want = []string{"sha256", fmt.Sprintf("%x", sha256.Sum256([]byte(key)))}
			}
			s.get(serve(s.T, middleware.Limit(limiter, middleware.Constant(key))(app).ServeHTTP), "")
			if d := limiter.Take(s.Context(), jatah.Key(want...), 1); d.OK || d.Err != nil {
				s.Errorf("the embedded middleware has not counted %.80q: %+v", want, d)
			}
			for _, form := range []any{key, []string{key}} {
				url := s.app(framework, layer{Limit: "web", Functions: map[string]any{"key": form}})
				s.wantStatuses(url, "", []int{200})
			}
			if spent := s.state("web", want...).Spent; spent != 2 {
				s.Errorf("%s: %.80q has spent %d tokens, want 2", framework, want, spent)
			}
		}
	})
	parts := []string{"tenant", strings.Repeat("k", jatah.MaxKey)}
	s.wantUndecided(layer{Limit: "web", Functions: map[string]any{"key": parts}}, "", 400)
}

// The programmer's fault is neither the visitor's 400 nor an outage.
func functionThrows(s *scene) {
	for _, option := range []string{"key", "plan", "cost", "quota", "skip"} {
		for _, async := range []bool{false, true} {
			s.wantUndecided(layer{Limit: "api", Functions: map[string]any{option: "throw"}, Async: async}, "u", 500)
		}
	}
}

func wrongType(s *scene) {
	for _, option := range []string{"key", "plan", "cost", "quota", "skip"} {
		s.wantUndecided(layer{Limit: "api", Functions: map[string]any{option: 1.5}}, "u", 500)
	}
}

func plans(s *scene) {
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "web", Functions: map[string]any{"plan": "X-Plan"}})
		s.wantStatuses(url, key+"pro", []int{200, 200, 200, 200, 429}, "X-Plan", "pro")
		s.wantStatuses(url, key+"none", []int{200, 200, 429})
		before := s.reported()
		s.wantStatuses(url, key+"unknown", []int{200, 200, 429}, "X-Plan", "retired")
		if s.reported() == before {
			s.Errorf("%s: the unknown plan was not reported", framework)
		}
	})
}

// The limit allows 10 a month, so a cost of 400 passes only if the quota arrives.
func quota(s *scene) {
	own := client.Quota{Rate: "5000/month"}
	wantSent := func(what string, key ...string) {
		got := s.state("monthly", key...).Requested
		if !slices.Equal(got.Rates, []string{own.Rate}) {
			s.Errorf("%s: the owner got the quota %+v, want %+v", what, got, own)
		}
	}
	for _, name := range []string{"take", "wait", "charge"} {
		call := op{Op: name, Limit: "monthly", Key: client.Key{s.Name(), name}, Cost: 400, Quota: &own}
		s.want(call, "allowed")
		wantSent(name, call.Key...)
	}
	if r := s.do(op{Op: "peek", Limit: "monthly", Key: client.Key{s.Name()}, Quota: &own}); r.Remaining != 5000 {
		s.Errorf("peek: got %+v, want 5000 left", r)
	}
	unlimited := client.Quota{Rate: "1e30/1000years", Burst: new(int64(math.MaxInt64))}
	if r := s.do(op{Op: "peek", Limit: "api", Key: client.Key{s.Name()}, Quota: &unlimited}); r.Remaining != 1<<50 {
		s.Errorf("peek under a huge quota: got %+v, want 2^50 left", r)
	}
	s.eachFramework(func(framework, key string) {
		options := map[string]any{"quota": own, "cost": 400}
		for i, l := range []layer{{Limit: "monthly", Values: options}, {Limit: "monthly", Functions: options}} {
			s.wantStatuses(s.app(framework, l), fmt.Sprint(key, i), []int{200})
			wantSent(framework, fmt.Sprint(key, i))
		}
	})
}

// No spelling of a path is cheaper than the route that it may reach, and no path is an error.
func paths(s *scene) {
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "priced"})
		for i, c := range []struct {
			path        string
			least, most int64
		}{
			{"/", 1, 1},
			{"/health", 0, 0},
			{"/free/page", 0, 0},
			{"/export", 20, 20},
			{"/export?page=2", 20, 20},
			{"/v1/export", 20, 20}, // each application has /v1 as an optional prefix
			{"/EXPORT", 20, 20},
			{"/export/", 20, 20},
			{"/%65xport", 20, 20},
			{"/free/../export", 20, 20},
			{"/free/%2e%2e/export", 20, 20},
			{"/free/" + strings.Repeat("a", 5000), 20, 20},
			{"/HEALTH", 1, 1},
			// Frameworks decode these differently before the middleware sees them.
			{"/%ff%fe", 1, 20},
			{"/%00", 1, 20},
			{"/%ed%a0%80", 1, 20},
			{"/100%25", 1, 20},
			{`/"\`, 1, 20},
		} {
			key := fmt.Sprint(key, i)
			got := send(s.Context(), http.MethodGet, url, c.path, "X-Key", key)
			if spent := s.state("priced", key).Spent; got.status != 200 || spent < c.least || spent > c.most {
				s.Errorf("%s %.40s: got %v for %d tokens, want 200 for %d to %d",
					framework, c.path, got, spent, c.least, c.most)
			}
		}
		// A probe passes even if its key has nothing left.
		for i, path := range append(slices.Repeat([]string{"/export"}, 6), "/health") {
			got := send(s.Context(), http.MethodGet, url, path, "X-Key", key)
			if denied := got.status != 200; denied != (i == 5) {
				s.Errorf("%s: request %d for %s got %v", framework, i+1, path, got)
			}
		}
	})
}

// A router may take a dot or an empty element for a parameter, so the node must see it to find the route's cost.
func oddElements(s *scene) {
	var sent atomic.Value
	s.connect(op{Addrs: []string{s.proxy(0, func(body string) { sent.Store(body) })}})
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "api"})
		elements := []string{"", ".", "..", "%2e", "%2e%2e"}
		if framework == "fetch" { // a Request resolves dots, also for the router
			elements = elements[:1]
		}
		decoded := strings.NewReplacer("%2e", ".").Replace
		for _, element := range elements {
			path := "/reports/" + element + "/export"
			send(s.Context(), http.MethodGet, url, path, "X-Key", key)
			if got := fmt.Sprint(sent.Swap("")); !strings.Contains(decoded(got), decoded(path)) {
				s.Errorf("%s: for %s, the node got %s", framework, path, got)
			}
		}
	})
}

// In either order, the lists name both limits, and the headers with one value describe the tighter one.
func twoLimits(s *scene) {
	s.eachFramework(func(framework, key string) {
		for _, order := range [][]layer{{{Limit: "api"}, {Limit: "web"}}, {{Limit: "web"}, {Limit: "api"}}} {
			url := s.app(framework, order...)
			for i, want := range []struct {
				status    int
				remaining string
			}{{200, "1"}, {200, "0"}, {429, "0"}} {
				got := s.get(url, key+order[0].Limit)
				list := strings.Join(got.header.Values("RateLimit"), ",")
				listed := strings.Count(list, `"web"`) == 1 && (i == 2 || strings.Count(list, `"api"`) == 1)
				tightest := slices.Equal(got.header.Values("X-RateLimit-Remaining"), []string{want.remaining}) &&
					slices.Equal(got.header.Values("X-RateLimit-Limit"), []string{"2"})
				if got.status != want.status || !listed || !tightest {
					s.Errorf("%s with %s outside: got %v, want %+v", framework, order[0].Limit, got, want)
				}
			}
		}
	})
}

// denialMemory is the longest time for which a middleware repeats a denial.
const denialMemory = time.Second

func rememberedDenials(s *scene) {
	var requests atomic.Int64
	s.connect(op{Addrs: []string{s.proxy(0, func(string) { requests.Add(1) })}})
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "web", Functions: map[string]any{"plan": "X-Plan"}})
		s.wantStatuses(url, key, []int{200, 200})
		before, start := requests.Load(), time.Now()
		s.wantStatuses(url, key, slices.Repeat([]int{429}, 20))
		took := time.Since(start)
		if n := requests.Load() - before; n > 2+2*int64(took/denialMemory) {
			s.Errorf("%s: 20 denials in %v needed %d requests", framework, took, n)
		}
		s.wantStatuses(url, key+"other", []int{200})
		s.wantStatuses(url, key, []int{200}, "X-Plan", "pro")

		check(s.T, s.direct(s.cluster.http[0]).Limiter("web").Reset(s.Context(), client.Key{key}))
		time.Sleep(denialMemory)
		s.wantStatuses(url, key, []int{200})
	})
}

// A visitor leaves during the decision. The middleware must not take that for an outage.
func hangUp(s *scene) {
	for _, framework := range s.frameworks {
		ctx, leave := context.WithCancel(s.Context())
		s.connect(op{Addrs: []string{s.proxy(0, func(string) {
			leave()
			time.Sleep(200 * time.Millisecond) // lets a faulty middleware notice
		})}})
		url, key := s.app(framework, layer{Limit: "web"}), s.Name()+framework
		before := s.reported()
		visit(ctx, url, key, "*/*")
		got := visit(s.Context(), url, key, "*/*")
		if n := s.reported() - before; n != 0 || !strings.Contains(got, "Remaining: 0") {
			s.Errorf("%s: got %d reports and %s, want none and both requests counted", framework, n, got)
		}
	}
}
