package bench

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/measure"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

var (
	sizes    = []int{20, 200, 2000}
	generous = jatah.Limit{Name: "api", Rate: jatah.PerMinute(1e8)}
)

func route(i int) string { return fmt.Sprint("/api/v1/resource", i) }

func byIP(l *jatah.Limiter) []middleware.RuleLimit {
	return []middleware.RuleLimit{{Limiter: l, Key: middleware.ByIP}}
}

func ruleSet(b *testing.B, node *jatah.Node, rules ...middleware.Rule) *middleware.RuleSet {
	set, err := middleware.New(node, middleware.Config{Rules: rules})
	if err != nil {
		b.Fatal(err)
	}
	return set
}

// manyRules returns n rules that differ in their condition.
func manyRules(n int, l *jatah.Limiter, when func(i int) middleware.Condition) (rules []middleware.Rule) {
	for i := range n {
		rules = append(rules, middleware.Rule{When: when(i), Limits: byIP(l)})
	}
	return rules
}

func byPath(i int) middleware.Condition {
	return middleware.All(middleware.Method("GET"), middleware.Path(route(i)+"/*/items"))
}

func byHeader(i int) middleware.Condition { return middleware.HeaderIs("X-Tenant", fmt.Sprint("t", i)) }

// BenchmarkRules is BenchmarkMiddleware with many rules, of which the last allows the request.
func BenchmarkRules(b *testing.B) {
	for _, n := range sizes {
		plain := measure.Traffic{Target: route(n-1) + "/7/items"}
		for _, c := range []struct {
			name    string
			when    func(int) middleware.Condition
			traffic measure.Traffic
		}{
			{"path", byPath, plain},
			{"ambiguous_path", byPath, measure.Traffic{Target: fmt.Sprintf("/API/v1//resource%d/7/items.json", n-1)}},
			{"header", byHeader, measure.Traffic{Header: http.Header{"X-Tenant": {fmt.Sprint("t", n-1)}}}},
			{"dry_run", byPath, plain},
		} {
			b.Run(fmt.Sprintf("kind=%s/rules=%d", c.name, n), func(b *testing.B) {
				node := testnode.Start(b, testnode.Config{})
				rules := manyRules(n, testnode.Limit(b, node, generous), c.when)
				for i := range rules {
					rules[i].DryRun = c.name == "dry_run"
				}
				set := ruleSet(b, node, rules...)
				c.traffic.Serve(b, set.Middleware, true)
				if last := set.Stats()[n-1]; last.Admitted < uint64(b.N) {
					b.Fatalf("the last rule has %+v after %d requests", last, b.N)
				}
			})
		}
	}
}

// BenchmarkNew builds a rule set. The time for each rule should not grow with their number.
func BenchmarkNew(b *testing.B) {
	for _, n := range sizes {
		b.Run(fmt.Sprint("rules=", n), func(b *testing.B) {
			node := testnode.Start(b, testnode.Config{})
			rules := manyRules(n, testnode.Limit(b, node, generous), byPath)
			for b.Loop() {
				ruleSet(b, node, rules...)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/rule")
		})
	}
}

// BenchmarkCosts is BenchmarkMiddleware under a limit that lists the costs of many routes with a parameter.
func BenchmarkCosts(b *testing.B) {
	for _, n := range sizes {
		b.Run(fmt.Sprint("routes=", n), func(b *testing.B) {
			limit := generous
			limit.Costs = map[string]int64{}
			for i := range n {
				limit.Costs[route(i)+"/{id}/items"] = 2
			}
			node := testnode.Start(b, testnode.Config{})
			set := ruleSet(b, node, middleware.Rule{Limits: byIP(testnode.Limit(b, node, limit))})
			measure.Traffic{Target: route(n/2) + "/7/items"}.Serve(b, set.Middleware, true)
		})
	}
}

// BenchmarkBan is a 429 of the middleware to more addresses than a node tracks for its bans.
func BenchmarkBan(b *testing.B) {
	for _, ban := range []*middleware.Ban{nil, {}} {
		b.Run(fmt.Sprint("ban=", ban != nil), func(b *testing.B) {
			node := testnode.Start(b, testnode.Config{})
			tight := testnode.Limit(b, node, jatah.Limit{Name: "tight", Rate: jatah.PerDay(1)})
			set := ruleSet(b, node, middleware.Rule{Limits: byIP(tight), Ban: ban})
			measure.Traffic{Addresses: 50_000}.Serve(b, set.Middleware, false)
		})
	}
}
