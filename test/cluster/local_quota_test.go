package clustertest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// An owner's low-balance set holds 7,000 keys. A quota that fills it is forwarded, and other limits stay local.
func TestExhaustedQuotasFallBackToForwarding(t *testing.T) {
	t.Parallel()
	nodes, keys := scale.Pick(2, 3), scale.Pick(20_000, 100_000)
	inBubble(t, 1, jatah.Limit{Name: "quota", Rate: jatah.PerDay(20), Mode: jatah.Hybrid}, keys, func(b *bubble) {
		b.tune = func(c *jatah.Config) { c.Limits = []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}} }
		b.start(nodes)
		takeEach := func(shift int, cost int64, want bool) {
			var calls sync.WaitGroup
			for first := range 100 {
				calls.Go(func() {
					for i := first; i < keys; i += 100 {
						if d := b.hosts[(i+shift)%nodes].limiter().Take(b.t.Context(), b.keys[i], cost); d.OK != want {
							b.problem("%s, cost %d: %v", b.keys[i], cost, d)
						}
					}
				})
			}
			calls.Wait()
		}
		expectWaits := func(limit string, takes int, least, most float64) { // in percent
			var waited float64
			for i := range takes {
				l, _ := b.hosts[i%nodes].node().Lookup(limit)
				before := b.now()
				if d := l.Take(b.t.Context(), fmt.Sprint("fresh-", i), 1); !d.OK {
					b.problem("%s: a fresh key: got %v, want allowed", limit, d)
				}
				if b.now() > before {
					waited += 100 / float64(takes)
				}
				time.Sleep(10 * time.Millisecond)
			}
			b.t.Logf("%s: %.2f %% waited", limit, waited)
			if waited < least || waited > most {
				b.problem("%s: %.2f %% waited, want %v to %v", limit, waited, least, most)
			}
		}
		expectWaits("quota", 300, 0, 5)
		var other sync.WaitGroup
		other.Go(func() { expectWaits("api", 7000, 0, 1) }) // until the suspension has ended, and begun again
		takeEach(0, 20, true)
		takeEach(1, 1, false)
		other.Wait()
		expectWaits("quota", 300, 40, 100)
		takeEach(1, 1, false)
	})
}

func TestAFullStopKeepsUnreportedUsage(t *testing.T) {
	t.Parallel()
	stateful(t, jatah.Limit{Name: "quota", Rate: jatah.PerDay(100), Mode: jatah.Hybrid}, 20, func(b *bubble, _ string) {
		b.start(3)
		b.use(10)
		time.Sleep(time.Second)
		before := b.now()
		if b.use(20); b.now() > before {
			b.t.Error("some takes were forwarded")
		}
		b.stopAll(true)
		b.startAll(0)
		time.Sleep(time.Second)
		for _, key := range b.keys {
			if st, err := b.hosts[0].limiter().Peek(b.t.Context(), key); err != nil || st.Remaining != 70 {
				b.problem("%s has %d tokens, want 70: %v", key, st.Remaining, err)
			}
		}
	})
}

func TestHeadersOmitAGuessedBalance(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, jatah.Limit{Name: "quota", Rate: jatah.PerDay(1000), Mode: jatah.Hybrid}, 20, func(b *bubble) {
		b.start(3)
		b.use(3) // each node meets each owner
		for _, h := range b.hosts {
			testnode.Limit(b.t, h.node(), jatah.Limit{Name: "child", Rate: jatah.PerMinute(5000), Parent: "quota"})
			testnode.Limit(b.t, h.node(), jatah.Limit{Name: "fast", Rate: jatah.PerMinute(5000), Mode: jatah.Hybrid})
		}
		for _, key := range []string{"http", "quota", "quota+fast"} {
			b.owner(key).limiter().Take(b.t.Context(), key, 400)
			node := b.others(b.owner(key))[0].node()
			var front http.Handler = httpapi.New(node, httpapi.Config{})
			if key != "http" {
				var rule middleware.Rule
				for limit := range strings.SplitSeq(key, "+") {
					rule.Limits = append(rule.Limits,
						middleware.RuleLimit{Limit: limit, Key: []middleware.KeyPart{middleware.ByHeader("User")}})
				}
				rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{rule}})
				if err != nil {
					b.t.Fatal(err)
				}
				front = rules.Middleware(http.NotFoundHandler())
			}
			for _, want := range []string{"", "598"} { // the report of the first take brings the balance
				time.Sleep(300 * time.Millisecond)
				r := httptest.NewRequest("POST", "/v1/take", strings.NewReader(`{"limit":"quota","key":"http"}`))
				r.Header = http.Header{"Content-Type": {"application/json"}, "User": {key}}
				w := httptest.NewRecorder()
				front.ServeHTTP(w, r)
				if got := w.Header().Get("X-RateLimit-Remaining"); got != want {
					b.t.Errorf("%s: remaining: got %q, want %q", key, got, want)
				}
				expect := func(text, part string, want bool) {
					if got := strings.Contains(text, part); got != want {
						b.t.Errorf("%s: %q contains %q: got %t, want %t", key, text, part, got, want)
					}
				}
				expect(fmt.Sprint(w.Header()), "X-Ratelimit-Reset:", want != "")
				expect(w.Header().Get("RateLimit"), "quota", want != "")
				expect(w.Header().Get("RateLimit"), "fast", key == "quota+fast")
				expect(w.Header().Get("RateLimit-Policy"), "quota", true)
				expect(w.Body.String(), `"guessed":true`, key == "http" && want == "")
			}
		}
		node := b.others(b.owner("new"))[0].node()
		if d := limiterAt(node, "quota").Take(b.t.Context(), "new", 1001); !d.Guessed {
			b.t.Errorf("a cost above the burst: got %v, want a guess", d)
		}
		// All children share the key "quota", which was used above.
		for _, h := range b.hosts {
			if d := limiterAt(h.node(), "child").Take(b.t.Context(), "new", 1); d.Guessed != (d.Remaining > 600) {
				b.t.Errorf("under a parent: got %v, guessed %t, want a guess only above 600", d, d.Guessed)
			}
		}
	})
}
