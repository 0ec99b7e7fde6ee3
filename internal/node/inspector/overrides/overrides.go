// Package overrides lists the overrides that were set at run time, and says which of them have no effect. It reads only
// this node's copy of them. Package registry sets and removes them.
package overrides

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/node/core"
	"github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/spec"
)

// Lister lists the overrides of a node. It is safe for concurrent use.
type Lister struct {
	core *core.Node
}

// New creates the lister of a node.
func New(c *core.Node) *Lister { return &Lister{core: c} }

// Override is an override that jatah.Node.SetOverride has set.
type Override struct {
	Limit string
	spec.Override
	By     string    // who set it: see audit.WithActor
	At     time.Time // when it was set
	Unused string    // why it has no effect on this node; empty if it has
}

// Overrides lists the overrides of a limit that have not ended. "" stands for all limits. The list is sorted by limit,
// and then by key or prefix. A prefix comes before a key of the same text. It reads local state.
func (l *Lister) Overrides(limit string) []Override {
	return l.OverridesAfter(limit, Override{}, math.MaxInt).Overrides
}

// OverridePage is a part of the list of [Lister.Overrides].
type OverridePage struct {
	Overrides []Override
	Total     int  // the length of the whole list
	More      bool // others follow
}

// OverridesAfter returns up to count entries of [Lister.Overrides] that follow the Limit, Key, Prefix and Block of
// after. That override need not exist any more. The zero Override stands for the beginning.
func (l *Lister) OverridesAfter(limit string, after Override, count int) (page OverridePage) {
	last := &published.Override{Limit: after.Limit, Override: after.Override}
	for o := range l.LiveOverrides(limit) {
		page.Total++
		switch {
		case page.More || o.Compare(last) <= 0:
		case len(page.Overrides) < count:
			page.Overrides = append(page.Overrides, l.DescribeOverride(o))
		default:
			page.More = true
		}
	}
	return page
}

// LiveOverrides yields the overrides that Overrides lists, without the cost of DescribeOverride.
func (l *Lister) LiveOverrides(limit string) iter.Seq[*published.Override] {
	return func(yield func(*published.Override) bool) {
		now := time.Now()
		for _, o := range l.core.Overrides.Sorted() {
			underLimit := limit == "" || o.Limit == limit
			if !underLimit || o.Ended(now) {
				continue
			}
			if !yield(o) {
				return
			}
		}
	}
}

// Override finds the override with the Key, Prefix and Block of o, unless it has ended. It reads local state.
func (l *Lister) Override(limit string, o spec.Override) (Override, bool) {
	found := l.core.Overrides.Get(published.OverrideName(limit, o))
	if found == nil || found.Ended(time.Now()) {
		return Override{}, false
	}
	return l.DescribeOverride(found), true
}

// DescribeOverride copies a stored override, and checks whether it has an effect on this node.
func (l *Lister) DescribeOverride(o *published.Override) Override {
	out := Override{Limit: o.Limit, Override: o.Override, By: o.By, At: o.At}
	out.Rates = slices.Clone(o.Rates)
	limit, ok := l.core.Engine.Lookup(o.Limit)
	if !ok {
		out.Unused = "this node has no limit of this name"
	} else if err := limit.CheckEffect(o.Override); err != nil {
		out.Unused = errtext.Message(err)
	}
	return out
}
