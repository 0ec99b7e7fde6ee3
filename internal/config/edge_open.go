package config

import (
	"log/slog"
	"math"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/middleware/clientip"
)

// Open builds the edge. The node must have the limits, and must outlive the edge. before is the edge that is replaced,
// or nil. A nil logger means slog.Default. logRefusals is [Config.LogRefusals].
func (e *Edge) Open(
	node *jatah.Node,
	before *middleware.Edge,
	log *slog.Logger,
	logRefusals bool,
) (*middleware.Edge, error) {
	client, err := clientip.New(clientip.Config{
		TrustedProxies: e.TrustedProxies, Header: e.ClientHeader, IPv6Prefix: e.IPv6Prefix, Logger: log,
	})
	if err != nil {
		return nil, err
	}
	cfg := middleware.Config{Client: client, FailOpen: e.FailOpen, Before: before, Logger: log, LogRefusals: logRefusals}
	if e.AccountHeader != "" {
		cfg.Account = middleware.AccountFromHeader(e.AccountHeader)
	}
	if e.Answer != nil {
		cfg.Answer = *e.Answer.answer()
	}
	for _, r := range e.Rules {
		cfg.Rules = append(cfg.Rules, r.rule())
	}
	return middleware.New(node, cfg)
}

func (r *EdgeRule) rule() middleware.Rule {
	out := middleware.Rule{Name: r.Name, DryRun: r.DryRun, Answer: r.Answer.answer()}
	if s := r.Soft; s != nil {
		out.Soft = &middleware.Soft{From: s.From, Header: s.Header}
	}
	if p := r.Pause; p != nil {
		out.Pause = &middleware.Pause{Limit: p.Limit, After: int(min(p.After, math.MaxInt32)), Base: p.Base, Max: p.Max,
			Factor: p.Factor, Forget: p.Forget}
	}
	switch r.For {
	case "anonymous":
		out.When = append(out.When, middleware.Anonymous())
	case "authenticated":
		out.When = append(out.When, middleware.Authenticated())
	}
	out.When = append(out.When, r.When.conditions()...)
	for _, c := range r.Not.conditions() {
		out.When = append(out.When, middleware.Not(c))
	}
	for _, u := range r.Use {
		use := middleware.Use{Limit: u.Limit, Plan: u.plan(), Cost: u.Cost.cost(), Candidates: u.Candidates}
		for _, part := range u.Key {
			use.Key = append(use.Key, partOf(part))
		}
		out.Uses = append(out.Uses, use)
	}
	return out
}

// conditions returns one condition for each list that is not empty.
func (m *EdgeMatch) conditions() (all []middleware.Condition) {
	if len(m.Path) > 0 {
		all = append(all, middleware.Path(m.Path...))
	}
	if len(m.Method) > 0 {
		all = append(all, middleware.Method(m.Method...))
	}
	var some []middleware.Condition
	for _, h := range m.Header {
		if name, value, is := strings.Cut(h, "="); is {
			some = append(some, middleware.HeaderIs(name, value))
		} else {
			some = append(some, middleware.HasHeader(name))
		}
	}
	if len(some) > 0 {
		all = append(all, middleware.Any(some...))
	}
	some = nil
	for _, name := range m.Cookie {
		some = append(some, middleware.HasCookie(name))
	}
	if len(some) > 0 {
		all = append(all, middleware.Any(some...))
	}
	return all
}

func (u *EdgeUse) plan() func(*middleware.Request) string {
	if u.Plan == "" {
		return nil
	}
	if name, ok := strings.CutPrefix(u.Plan, "header:"); ok {
		return middleware.AccountFromHeader(name) // only a trusted proxy may name a plan
	}
	return func(*middleware.Request) string { return u.Plan }
}

func (c *EdgeCost) cost() middleware.Cost {
	switch {
	case c == nil:
		return nil
	case c.Query == "":
		return middleware.Fixed(c.Tokens)
	}
	field := middleware.Query(c.Query)
	if c.QueryOnly {
		field = field.Only()
	}
	if c.Per > 0 {
		return field.Per(c.Per, middleware.Bounds{Min: c.Min, Max: c.Max, Missing: c.Missing})
	}
	return field.Table(c.Values)
}

func partOf(s string) middleware.Part {
	kind, name, _ := strings.Cut(s, ":")
	switch kind {
	case "account":
		return middleware.Account()
	case "address":
		return middleware.Address()
	case "route":
		return middleware.Route()
	case "method":
		return middleware.MethodPart()
	case "header":
		return middleware.Header(name)
	case "cookie":
		return middleware.Cookie(name)
	}
	return middleware.Text(name)
}

func (a *EdgeAnswer) answer() *middleware.Answer {
	if a == nil {
		return nil
	}
	var page []byte
	if a.Page != "" {
		page = []byte(a.Page)
	}
	return &middleware.Answer{
		Page: page, ContentType: a.PageType,
		Status: a.Status, OmitRateLimit: a.NoRateLimit, OmitXRateLimit: a.NoXRateLimit, Legacy: a.Legacy,
		ResetEpoch: a.Epoch, Jitter: a.Jitter,
	}
}
