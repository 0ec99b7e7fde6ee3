package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/server/internal/envoy/rules"
)

// foldEnvoyLimits takes out the limits that each of Envoy's domains has for each unit, because their rates mean
// nothing. folded has their names without the unit, such as "envoy:shop:".
func foldEnvoyLimits(all []client.Limit) (rest []client.Limit, folded []string) {
	for _, l := range all {
		prefix, ofDomain := rules.CutDomainLimit(l.Name)
		switch {
		case !ofDomain || !strings.HasPrefix(l.Rate, "1/"):
			rest = append(rest, l)
		case !slices.Contains(folded, prefix):
			folded = append(folded, prefix)
		}
	}
	return rest, folded
}

// describeEnvoyRules prints one line for each rule, with the limit that counts it.
func describeEnvoyRules(w io.Writer, set *rules.Set) {
	domain := ""
	for _, r := range set.Rules() {
		if r.Domain != domain {
			domain = r.Domain
			fmt.Fprintf(w, "Envoy's domain %s:\n", domain)
		}
		fmt.Fprintf(w, "  %s: %s\n", describeEntries(r.Entries), describeEnvoyRule(r.Match))
	}
}

func describeEntries(entries []rules.Entry) string {
	parts := make([]string, len(entries))
	for i, entry := range entries {
		parts[i] = entry.Key
		if entry.Value != "" {
			parts[i] += "=" + entry.Value
		}
	}
	return strings.Join(parts, ", ")
}

func describeEnvoyRule(m rules.Match) string {
	text := "limit " + m.Limit
	switch {
	case m.Kind == rules.Unlimited:
		text = "unlimited"
	case m.Kind == rules.Window:
		text = fmt.Sprintf("%d per %s in %s", m.Count, m.Unit, text)
	case m.Plan != "":
		text += ", plan " + m.Plan
	}
	if m.Shadow {
		text += ", shadow mode"
	}
	if m.Quota {
		text += ", quota mode"
	}
	if len(m.Replaces) > 0 {
		text += ", replaces " + strings.Join(m.Replaces, " and ")
	}
	return text
}
