package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/logging"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

// checkEdge prints the trusted proxies and the rules, builds those, and prints their warnings.
func checkEdge(w io.Writer, cfg config.Config) error {
	if cfg.Edge == nil {
		return nil
	}
	fmt.Fprintln(w, "edge:", describeTrust(cfg))
	if cfg.Edge.FailOpen {
		fmt.Fprintln(w, "  requests pass while the node is unavailable")
	}
	for _, r := range cfg.Edge.Rules {
		fmt.Fprintf(w, "  rule %s: %s: %s\n", r.Name, describeWhen(&r), describeRuleLimits(&r, cfg.Limits))
	}
	return daemon.TryEdge(cfg, logging.Direct(slog.New(warnings{w}))) // a queued warning could come after the exit
}

func describeTrust(cfg config.Config) string {
	e, networks := cfg.Edge, cfg.TrustedNetworks()
	if len(networks) == 0 {
		return "trusts no proxy"
	}
	proxies := convert.All(networks, netip.Prefix.String)
	text := fmt.Sprintf("trusts %s; clients from %s, IPv6 by /%d", strings.Join(proxies, ", "),
		cmp.Or(cfg.Node.ClientHeader, "X-Forwarded-For"), cmp.Or(cfg.Node.IPv6Prefix, 64))
	if e.AccountHeader == "" {
		return text + "; all requests are anonymous"
	}
	return text + "; accounts from " + e.AccountHeader
}

func describeWhen(r *config.EdgeRule) string {
	parts := slices.Concat([]string{cmp.Or(r.For, "everyone")}, describeMatch(&r.When, ""), describeMatch(&r.Not, "not "))
	if r.OnlyByName {
		parts = append(parts, "only by name")
	}
	return strings.Join(parts, ", ")
}

func describeMatch(m *config.EdgeMatch, not string) (parts []string) {
	for _, one := range []struct {
		what   string
		values []string
	}{{"path", m.Path}, {"method", m.Method}, {"header", m.Header}, {"cookie", m.Cookie}, {"address", m.Address}} {
		if len(one.values) > 0 {
			parts = append(parts, not+one.what+" "+strings.Join(one.values, " or "))
		}
	}
	return parts
}

func describeRuleLimits(r *config.EdgeRule, limits []spec.Spec) string {
	if len(r.Limits) == 0 {
		return "nothing is counted"
	}
	var charges []string
	for _, u := range r.Limits {
		cost := "1"
		hasCosts := func(l spec.Spec) bool { return l.Name == u.Limit && len(l.Costs) > 0 }
		switch {
		case u.Cost != nil:
			cost = describeCost(u.Cost)
		case slices.ContainsFunc(limits, hasCosts):
			cost = "the cost of the path"
		}
		text := fmt.Sprintf("%s from limit %s per %s", cost, u.Limit, strings.Join(u.Key, " and "))
		if u.Plan != "" {
			text += ", plan " + u.Plan
		}
		charges = append(charges, text)
	}
	text := strings.Join(charges, "; ")
	if len(charges) > 1 {
		text += "; all or none"
	}
	if r.SoftLimit > 0 {
		text += fmt.Sprintf("; above %g of a limit, sets the header %s", r.SoftLimit, middleware.SoftHeader)
	}
	if r.Ban != nil {
		text += "; repeated denials cause a ban"
	}
	if r.DryRun {
		text += "; dry run"
	}
	return text
}

func describeCost(c *config.EdgeCost) string {
	if c.Query == "" {
		return fmt.Sprint(c.Tokens)
	}
	if c.Per == 0 {
		describe := func(value string) string { return fmt.Sprintf("%q %d", value, c.Values[value]) }
		costs := convert.All(slices.Sorted(maps.Keys(c.Values)), describe)
		return fmt.Sprintf("by ?%s= (%s)", c.Query, strings.Join(costs, ", "))
	}
	text := fmt.Sprintf("1 for each %d of ?%s=", c.Per, c.Query)
	for _, bound := range []struct {
		what string
		n    int64
	}{{"at least", c.Min}, {"at most", c.Max}, {"without it", c.Missing}} {
		if bound.n > 0 {
			text += fmt.Sprintf(", %s %d", bound.what, bound.n)
		}
	}
	return "(" + text + ")"
}

// warnings is a slog.Handler that prints the text of warnings.
type warnings struct{ w io.Writer }

func (h warnings) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (h warnings) WithAttrs([]slog.Attr) slog.Handler           { return h }
func (h warnings) WithGroup(string) slog.Handler                { return h }

func (h warnings) Handle(_ context.Context, r slog.Record) error {
	fmt.Fprintf(h.w, "  warning: %s", r.Message)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(h.w, " %s=%q", a.Key, a.Value)
		return true
	})
	_, err := fmt.Fprintln(h.w)
	return err
}
