package config

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/clientip"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/middleware"
)

// adviseOnGoOnly explains the fields that only a rule in Go can have.
func adviseOnGoOnly(name string) string {
	switch name {
	case "after":
		return "forward auth cannot charge after a request, because it does not see when the request ends; " +
			"use the middleware in Go, or POST /v1/charge"
	case "counts", "status":
		return "forward auth cannot count by the response, because it does not see the response; " +
			"use the middleware in Go, or POST /v1/refund"
	case "body":
		return "a body cannot be read here, as proxies do not send it; take a parameter of the query, " +
			"or use the middleware in Go"
	}
	return ""
}

// Advice implements [decode.Adviser].
func (*Edge) Advice(unknown string) string { return adviseOnSection(unknown) }

// Advice implements [decode.Adviser].
func (*EdgeRule) Advice(unknown string) string { return adviseOnGoOnly(unknown) }

// Advice implements [decode.Adviser].
func (*EdgeLimit) Advice(unknown string) string { return adviseOnGoOnly(unknown) }

// Advice implements [decode.Adviser].
func (*EdgeCost) Advice(unknown string) string { return adviseOnGoOnly(unknown) }

// Check implements [decode.Checker]. It rejects duplicate rule names.
func (e *Edge) Check(cur decode.Cursor) {
	first := map[string]decode.Cursor{}
	for i, r := range e.Rules {
		rule := cur.Field("rules").Item(i)
		if !rule.Valid() {
			continue
		}
		if earlier, repeated := first[r.Name]; repeated {
			rule.Field("name").ReportName("two rules are named %q, here and at %s: rename one", r.Name, earlier.Place())
			continue
		}
		first[r.Name] = rule
	}
}

// Check implements [decode.Checker].
func (r *EdgeRule) Check(cur decode.Cursor) {
	if !cur.Valid() {
		return
	}
	configuresDenials := cur.Has("dry_run") || cur.Has("soft_limit") || cur.Has("ban") || cur.Has("response")
	switch {
	case r.Exempt && cur.Has("limits"):
		cur.Field("exempt").ReportName("the rule has limits too: keep either exempt or limits")
	case !r.Exempt && !cur.Has("limits"):
		cur.Report("has no limits: add `limits: [{limit: ..., key: [address]}]`, or `exempt: true` to count nothing")
	case r.Exempt && configuresDenials:
		cur.Report("denies nothing, because it is exempt: remove dry_run, soft_limit, ban and response")
	case len(r.Not.conditions()) > 1:
		cur.Field("not").ReportName("has several kinds of conditions, so it is unclear whether one or all must match: " +
			"keep one kind, or put a rule with `exempt: true` before this one")
	default:
		r.checkSoftLimit(cur.Field("soft_limit"))
		r.checkBan(cur.Field("ban"))
	}
}

func (r *EdgeRule) checkSoftLimit(cur decode.Cursor) {
	if cur.Given() && (r.SoftLimit <= 0 || r.SoftLimit >= 1) {
		cur.Report("%g is not a fraction of a limit: write more than 0 and less than 1, such as 0.8", r.SoftLimit)
	}
}

func (r *EdgeRule) checkBan(cur decode.Cursor) {
	p := r.Ban
	if p == nil {
		return
	}
	if p.Max > 0 && p.Base > p.Max {
		cur.Report("begins with %v, which is longer than its max of %v", p.Base, p.Max)
	}
	used := slices.ContainsFunc(r.Limits, func(u EdgeLimit) bool { return u.Limit == p.Limit })
	if p.Limit != "" && !used {
		cur.ReportName("counts denials by %q, which the rule does not use: name one of its limits",
			userinput.Shorten(p.Limit))
	}
}

// Check implements [decode.Checker].
func (c *EdgeCost) Check(cur decode.Cursor) {
	bounded := c.Bounds != middleware.Bounds{}
	switch {
	case !cur.Valid():
	case cur.Has("per") == cur.Has("values"):
		cur.Report(`needs either per, as in {query: rows, per: 500}, ` +
			`or values, as in {query: deep_scan, values: {"true": 5}}`)
	case cur.Has("values") && bounded:
		cur.Report(`has values, so min, max and missing have no effect: remove them; ` +
			`the value "" sets the cost of a request without the parameter`)
	case c.Max > 0 && c.Max < max(c.Min, c.Missing):
		cur.Report("has a max below `min` or `missing`: raise max")
	}
}

// Check implements [decode.Checker].
func (a *EdgeResponse) Check(cur decode.Cursor) {
	if a.Status == http.StatusUnauthorized {
		cur.Field("status").Report("401 is not a status for denials: write 429, or another status from 400 to 599")
	}
	if a.ContentType != "" && !cur.Has("page") {
		cur.Report("content_type needs a page: add page, or remove content_type")
	}
}

// edge returns the section edge, or nil if no layer sets any of it.
func (l *loader) edge() *Edge {
	edge := l.settings.Edge
	_, hasField := l.lastInSection(edgePath)
	if hasField || edge.Response != nil || edge.Rules != nil {
		return &edge
	}
	return nil
}

// trust returns the parsed trusted_proxies.
func (c *Config) trust() clientip.Config {
	trust, _ := clientip.ParseTrust(c.Node.TrustedProxies) // the field has been checked where it was set
	return trust
}

// TrustedNetworks returns the networks from which proxies may call forward auth. Without an edge, there are none.
func (c *Config) TrustedNetworks() []netip.Prefix {
	if c.Edge == nil {
		return nil
	}
	return c.trust().TrustedProxies
}

// checkProxies checks the settings that depend on trusted_proxies, which another layer may have set.
func (l *loader) checkProxies() {
	trust := l.cfg.trust()
	for _, path := range []string{"client_header", "edge.account_header"} {
		if at, set := l.at[path]; set && !trust.TrustsAny() {
			l.problem(at, path,
				"has no effect while no proxy is trusted: name your proxies in trusted_proxies, or remove it")
		}
	}
	if l.cfg.Edge != nil && trust.Hops > 0 {
		l.problem(l.at[proxiesPath], proxiesPath, "is a number, but forward auth believes what its callers say about "+
			"a client, so it must know who may call: list the addresses of your proxies, such as 10.0.1.0/24")
	}
}

// checkEdge checks what depends on all layers: the limits that the rules use.
func (l *loader) checkEdge() {
	edge := l.cfg.Edge
	if edge == nil {
		return
	}
	for i, rule := range edge.Rules {
		limits := l.rules.Item(i).Field("limits")
		for j, rl := range rule.Limits {
			if n := limits.Item(j); n.Valid() {
				l.checkRuleLimit(rl, n)
			}
		}
	}
}

func (l *loader) checkRuleLimit(rl EdgeLimit, cur decode.Cursor) {
	limit, found := l.findLimit(rl.Limit, cur.Field("limit"))
	switch {
	case !found:
		return
	case limit.Algorithm == spec.Concurrency:
		cur.Field("limit").Report("%q counts requests in flight, but forward auth does not see when a request ends: "+
			"use a limit that has a rate, or the middleware in Go", rl.Limit)
		return
	case limit.Queued():
		cur.Field("limit").Report("%q has a queue, and a proxy does not wait: use a limit without a queue", rl.Limit)
		return
	}
	namesPlan := rl.Plan != "" && !strings.HasPrefix(rl.Plan, planHeaderPrefix)
	if _, exists := limit.Plans[rl.Plan]; namesPlan && !exists {
		plans := slices.Sorted(maps.Keys(limit.Plans))
		cur.Field("plan").Report("the limit %q has no plan %q: %s",
			rl.Limit, userinput.Shorten(rl.Plan), suggest(rl.Plan, plans, "it has no plans"))
	}
	if capacity := spec.LargestCapacity(&limit); rl.Cost != nil && rl.Cost.highest() > capacity {
		cur.Field("cost").Report("the limit %q never lets more than %d pass at once: write that or less",
			rl.Limit, capacity)
	}
}

// findLimit finds a limit by its name, or parses its definition. Otherwise it reports a validation error at n.
func (l *loader) findLimit(name string, cur decode.Cursor) (spec.Spec, bool) {
	if i := l.limitIndex(name); i >= 0 {
		return l.limits[i], true
	}
	missing := name
	if userinput.MeantAsDefinition(name) {
		limit, err := spec.Parse(name)
		if err != nil {
			cur.Report("%s", errtext.Message(err))
			return spec.Spec{}, false
		}
		if limit.Parent == "" || l.limitIndex(limit.Parent) >= 0 {
			return limit, true
		}
		missing = limit.Parent
	}
	if l.problems.tooMany() {
		return spec.Spec{}, false
	}
	names := convert.All(l.limits, func(limit spec.Spec) string { return limit.Name })
	advice := suggest(missing, names, "define it under limits")
	if len(l.cfg.Node.Servers) > 0 {
		advice += "; a rule needs a default here even if the servers define the limit, because they may be down"
	}
	cur.Report("no limit is named %q: %s", userinput.Shorten(missing), advice)
	return spec.Spec{}, false
}

// highest returns the highest configured cost, or 0 if only the request decides.
func (c *EdgeCost) highest() int64 {
	highest := max(c.Tokens, c.Min, c.Max) // a valid cost has only one of tokens, bounds and values
	for _, cost := range c.Values {
		highest = max(highest, cost)
	}
	return highest
}
