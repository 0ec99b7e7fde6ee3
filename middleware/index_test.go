package middleware

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A ruleMaker makes random rules and requests from few words, so that they often meet.
type ruleMaker struct {
	*rand.Rand
	enforced, dry *jatah.Limiter
}

func pick[T any](m ruleMaker, choices ...T) T { return choices[m.IntN(len(choices))] }

func (m ruleMaker) path(elements ...string) (p string) {
	for range 1 + m.IntN(3) {
		p += "/" + pick(m, elements...)
	}
	return p + pick(m, "", "", "", "/")
}

func (m ruleMaker) pattern() string { return m.path("a", "a", "b", "B", "s", "a.b", "*", "*") }

func (m ruleMaker) condition(depth int) Condition {
	switch n := m.IntN(20); {
	case n < 6:
		return Path(m.pattern())
	case n < 7:
		return Path(m.pattern(), pick(m, m.pattern(), m.pattern(), "/"))
	case n < 10:
		return Method(pick(m, "GET", "GET", "POST", "OPTIONS"))
	case n < 14:
		return HeaderIs(pick(m, "X-A", "X-A", "Host", "Authorization"), pick(m, "a", "A", "b", "s", "a/b", "bearer a", "a*"))
	case n < 15:
		return pick(m, HasHeader("X-A"), HasCookie("c"), Anonymous(), Authenticated())
	case n < 16:
		return Address(pick(m, "10.0.0.0/8", "10.1.0.0/16", "10.0.0.0/7", "10.1.2.3", "10.1.2.3/32", "::/0"))
	case n < 17 || depth > 1:
		return ConditionFunc(func(q *Request) bool { return len(q.Path)%2 == 0 })
	}
	a, b := m.condition(depth+1), m.condition(depth+1)
	return pick(m, Any(a, b), Any(a, b), Any(a), Not(a), All(a, b))
}

// rule begins most rules with some of the shared conditions, so that the index gets deep.
func (m ruleMaker) rule(shared []Condition) Rule {
	var when []Condition
	for range m.IntN(3) {
		when = append(when, pick(m, shared...))
	}
	r := Rule{When: All(append(when, m.condition(0))...), Exempt: m.IntN(4) == 0, OnlyByName: m.IntN(20) == 0}
	if !r.Exempt {
		key := pick(m, ByIP, ByIP, ByHeader("X-A"), ByAccount, Constant("a"), Constant("b"))
		r.Limits = []RuleLimit{{Limiter: m.enforced, Key: pick(m, key, key.And(pick(m, ByIP, Constant("a"), ByAccount)))}}
		if r.DryRun = m.IntN(4) == 0; r.DryRun {
			r.Limits[0].Limiter = m.dry
		}
	}
	return r
}

// ruleSet returns the rules that New accepts among random ones. It calls check for each rule with valid terms.
func (m ruleMaker) ruleSet(t *testing.T, n *jatah.Node, check func(*RuleSet, *rule)) *RuleSet {
	cfg := Config{Logger: slog.New(slog.DiscardHandler), Account: func(q *Request) string { return q.Header.Get("User") }}
	rs, err := New(n, cfg)
	if err != nil {
		t.Fatal(err)
	}
	rs.earlier = newEarlierRules()
	shared := []Condition{m.condition(0), m.condition(0), m.condition(0)}
	for i := range 10 + m.IntN(150) {
		r := m.rule(shared)
		r.Name = fmt.Sprint("r", i)
		if c, err := rs.compile(len(rs.rules), r); err == nil {
			rs.add(c)
			cfg.Rules = append(cfg.Rules, r)
		}
		r.OnlyByName = true // so that no earlier rule shadows it
		if c, err := rs.compile(len(rs.rules), r); err == nil {
			c.OnlyByName = false
			check(rs, c)
		}
	}
	if rs, err = New(n, cfg); err != nil {
		t.Fatal(err)
	}
	return rs
}

// request returns a function that makes equal requests.
func (m ruleMaker) request(t *testing.T) func(*RuleSet) *matcher {
	target := m.path("a", "b", "B", "s", "a.b", "x")
	if m.IntN(2) == 0 {
		target = m.path("a", "A", "b", "ſ", "a.b", "A.B.c", "b.json", "b%20", "", ".", "..", "a;x", "a%2Fb", `a\b`, "%ff")
		target += pick(m, "", "", "", "/a", "?_method=POST", "/"+strings.Repeat("x", 3000))
	}
	header := http.Header{}
	for range m.IntN(5) {
		name := pick(m, "X-A", "X-A", "X-A", "X_A", "Authorization", "User", "Cookie", "X-Http-Method")
		header[name] = append(header[name], pick(m, "a", "A", " a", "b", "ſ", "Bearer  a", "c=1", "C=1", "GET", ""))
	}
	method := pick(m, "GET", "GET", "POST", "get", "OPTIONS")
	if method == "OPTIONS" {
		header["Origin"], header[preflightHeader] = []string{"https://a.example"}, []string{pick(m, "GET", "POST")}
	}
	host, peer, watched := pick(m, "a", "A.:80", "x"), pick(m, "10.1.2.3:1", "192.0.2.1:1", "192.0.2.1:1", "@"), m.IntN(2)
	var only []string
	for m.IntN(10) == 0 {
		only = append(only, fmt.Sprint("r", m.IntN(10)))
	}
	return func(rs *RuleSet) *matcher {
		q, err := rs.NewRequest(t.Context(), method, host, target, peer, header)
		if err != nil {
			t.Fatal(err)
		}
		q.Only(only...)
		return &matcher{Request: q, watched: watched == 0}
	}
}

func forRandomRules(t *testing.T, test func(*testing.T, ruleMaker, *jatah.Node)) {
	n := testnode.Start(t, testnode.Config{})
	enforced := testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1e9)})
	dry := testnode.Limit(t, n, jatah.Limit{Name: "dry", Rate: jatah.PerSecond(1e9)})
	scale.Seeds(t, scale.Quick(5, 100), func(t *testing.T, seed uint64) {
		test(t, ruleMaker{rand.New(rand.NewPCG(seed, 0)), enforced, dry}, n)
	})
}

// linear returns an index that narrows nothing. Requests with names get the same rules as others.
func linear(rules []*rule, names []string) *index {
	x := &index{limiting: &fork{rest: rules}, exempting: new(fork), byName: map[string][]*rule{}}
	for _, name := range names {
		x.byName[name] = rules
	}
	return x
}

// outcome describes all that the searches for a request find.
func outcome(q *matcher) (all []string) {
	describe := func(m match) {
		if m.rule != nil {
			all = append(all, fmt.Sprintf("%s: %v", m.rule.Name, m.err))
		}
		for _, t := range m.takes {
			all = append(all, fmt.Sprint(t.Name, " ", t.Key, " ", t.keyless))
		}
	}
	for _, r := range q.dryRunCandidates(nil) {
		describe(q.matchDryRun(r))
	}
	describe(q.match(nil))
	all = append(all, fmt.Sprintf("ambiguities %q", q.variants.ambiguities))
	describe(match{rule: q.skippedRule})
	for _, m := range q.preflights {
		describe(m)
	}
	return all
}

func TestTheIndexDecidesLikeALinearSearch(t *testing.T) {
	forRandomRules(t, func(t *testing.T, m ruleMaker, n *jatah.Node) {
		rs := m.ruleSet(t, n, func(*RuleSet, *rule) {})
		enforced, dry := rs.index, rs.dryRunIndex
		for range 100 {
			request := m.request(t)
			rs.index, rs.dryRunIndex = enforced, dry
			q := request(rs)
			got := outcome(q)
			rs.index, rs.dryRunIndex = linear(rs.enforced, q.only), linear(rs.dryRuns, q.only)
			if want := outcome(request(rs)); !slices.Equal(got, want) {
				t.Fatalf("%s %.80q with %q gets\n%q, want\n%q", q.Method, q.Path, q.Header, got, want)
			}
		}
	})
}

func TestNewComparesARuleWithAllEarlierRulesThatMatter(t *testing.T) {
	forRandomRules(t, func(t *testing.T, m ruleMaker, n *jatah.Node) {
		m.ruleSet(t, n, func(rs *RuleSet, r *rule) {
			want := slices.DeleteFunc(slices.Clone(rs.enforced), func(earlier *rule) bool { return !earlier.covers(r) })
			if got := rs.earlier.covering(r); !slices.Equal(got, want) {
				t.Fatalf("%d rules cover %s, want %d", len(got), r.Name, len(want))
			}
			for _, u := range r.Limits {
				// The checks ask for the first rule that shares the key, and for one with a trusted part.
				for i := -1; i < len(u.parts); i++ {
					matters := func(o RuleLimit) bool {
						return o.name == u.name && slices.EqualFunc(u.parts, o.parts, mayEqual) && (i < 0 || !o.parts[i].claimed)
					}
					want := slices.IndexFunc(rs.rules, func(r *rule) bool { return slices.ContainsFunc(r.Limits, matters) })
					got := -1
					for _, o := range rs.earlier.keys.sharing(&u) {
						if matters(*o.RuleLimit) && (got < 0 || o.rule.position < got) {
							got = o.rule.position
						}
					}
					if got != want {
						t.Fatalf("rule %d shares a key with %s, want rule %d", got, r.Name, want)
					}
				}
			}
		})
	})
}
