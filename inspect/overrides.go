package inspect

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/published"
)

// Override is an override that jatah.Node.SetOverride has set.
type Override struct {
	Limit string
	hybrid.Override
	By     string    // who set it: see jatah.WithActor
	At     time.Time // when it was set
	Unused string    // why it has no effect on this node; empty if it has
}

// Overrides lists the overrides of a limit that have not ended. "" stands for all limits. The list is sorted by limit,
// and then by key or prefix. A prefix comes before a key of the same text. It asks no other node.
func (n *Node) Overrides(limit string) []Override {
	now := time.Now()
	all := slices.DeleteFunc(n.parts.Overrides.Of(limit), func(o *published.Override) bool { return o.Ended(now) })
	slices.SortFunc(all, func(a, b *published.Override) int {
		if a.Limit != b.Limit {
			return strings.Compare(a.Limit, b.Limit)
		}
		return cmp.Or(strings.Compare(a.Key+a.Prefix, b.Key+b.Prefix), strings.Compare(a.Key, b.Key))
	})
	list := make([]Override, len(all))
	for i, o := range all {
		list[i] = n.describeOverride(o)
	}
	return list
}

// Override finds the override of a limit for exactly o.Key or o.Prefix, unless it has ended. It asks no other node.
func (n *Node) Override(limit string, o hybrid.Override) (Override, bool) {
	found := n.parts.Overrides.Get(published.OverrideName(limit, o))
	if found == nil || found.Ended(time.Now()) {
		return Override{}, false
	}
	return n.describeOverride(found), true
}

func (n *Node) describeOverride(o *published.Override) Override {
	out := Override{Limit: o.Limit, Override: o.Override, By: o.By, At: o.At}
	out.Rates = slices.Clone(o.Rates)
	limit, ok := n.parts.Engine.Lookup(o.Limit)
	if !ok {
		out.Unused = "this node has no limit of this name"
	} else if err := limit.CheckEffect(o.Override); err != nil {
		out.Unused = errtext.Plain(err)
	}
	return out
}
