package inspector

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/spec"
)

// Override is an override that jatah.Node.SetOverride has set.
type Override struct {
	Limit string
	spec.Override
	By     string    // who set it: see audit.WithActor
	At     time.Time // when it was set
	Unused string    // why it has no effect on this node; empty if it has

	Displaced *Override // the permanent override that applies when this one ends; may be nil

	unsaved bool // it has no expiry, but no node has a state directory; only Explain sets this
}

// Overrides lists the overrides of a limit that have not ended. "" stands for all limits. The list is sorted by limit,
// and then by key or prefix. A prefix comes before a key of the same text, and a permanent override before the timed
// one that has displaced it. It reads local state.
func (in *Inspector) Overrides(limit string) []Override {
	return in.OverridesAfter(limit, Override{}, math.MaxInt).Overrides
}

// OverridePage is a part of the list of [Inspector.Overrides].
type OverridePage struct {
	Overrides []Override
	Total     int  // the length of the whole list
	More      bool // others follow
}

// OverridesAfter returns up to count entries of [Inspector.Overrides] that follow after. That override need not exist
// any more. The zero Override stands for the beginning.
func (in *Inspector) OverridesAfter(limit string, after Override, count int) (page OverridePage) {
	last := &published.Override{Limit: after.Limit, Override: after.Override}
	all, timed := in.parts.Overrides.Sorted(limit)
	now := time.Now()
	page.Total = len(all) - len(timed)
	for range live(timed, now) {
		page.Total++
	}
	start, _ := slices.BinarySearchFunc(all, last, (*published.Override).Compare)
	for o := range live(all[start:], now) {
		if o.Compare(last) <= 0 {
			continue
		}
		if page.More = len(page.Overrides) >= count; page.More {
			break
		}
		page.Overrides = append(page.Overrides, in.DescribeOverride(o))
	}
	return page
}

// liveOverrides yields the overrides that Overrides lists, without the cost of DescribeOverride.
func (in *Inspector) liveOverrides(limit string) iter.Seq[*published.Override] {
	all, _ := in.parts.Overrides.Sorted(limit)
	return live(all, time.Now())
}

// live yields the overrides of some entries that have not ended.
func live(entries []*published.Override, now time.Time) iter.Seq[*published.Override] {
	return func(yield func(*published.Override) bool) {
		for _, entry := range entries {
			for o := range entry.InForce(now).Both() {
				if !yield(o) {
					return
				}
			}
		}
	}
}

// Override finds the override in force with the Key, Prefix and Block of o, or returns nil. It reads local state.
func (in *Inspector) Override(limit string, o spec.Override) *Override {
	found := in.parts.Overrides.Get(published.OverrideName(limit, o)).InForce(time.Now())
	if found == nil {
		return nil
	}
	return new(in.DescribeOverride(found))
}

// DescribeOverride copies a stored override, and checks whether it has an effect on this node.
func (in *Inspector) DescribeOverride(o *published.Override) Override {
	out := Override{Limit: o.Limit, Override: o.Override, By: o.By, At: o.At}
	out.Rates = slices.Clone(o.Rates)
	if o.Displaced() != nil {
		out.Displaced = new(in.DescribeOverride(o.Displaced()))
	}
	if err := in.CheckEffect(o); err != nil {
		out.Unused = errtext.Message(err)
	} else if timed := in.displacing(o); timed != nil {
		out.Unused = fmt.Sprintf("a timed %s applies until %s UTC", spec.Kind(o.Block), timed.Until.Format(time.DateTime))
	}
	return out
}

var errNoLimit = errors.New("this node has no limit of this name")

// CheckEffect returns an error if an override does not fit this node's definition of its limit.
func (in *Inspector) CheckEffect(o *published.Override) error {
	limit, ok := in.parts.Engine.Limits.Lookup(o.Limit)
	if !ok {
		return errNoLimit
	}
	return limit.CheckEffect(o.Override)
}

// displacing returns the timed override that applies in place of o, or nil.
func (in *Inspector) displacing(o *published.Override) *published.Override {
	entry := in.parts.Overrides.Get(published.OverrideName(o.Limit, o.Override))
	if entry.Displaced() != o || entry.Ended(time.Now()) || in.CheckEffect(entry) != nil {
		return nil
	}
	return entry
}

// DescribeChanges sums up what was set at run time, as in "1 block and 2 published limits", or returns "". Blocks and
// overrides that have an expiry count only with timed.
func (in *Inspector) DescribeChanges(timed bool) (text string, hasBlocks bool) {
	counts := map[string]int{}
	for o := range in.liveOverrides("") {
		if timed || !o.Timed() {
			counts[spec.Kind(o.Block)]++
		}
	}
	for _, s := range in.parts.Engine.Limits.Specs() {
		if in.parts.Published(s.Name) {
			counts["published limit"]++
		}
	}
	describe := func(kind string) string { return display.Plural(counts[kind], kind) }
	return display.List(convert.All(slices.Sorted(maps.Keys(counts)), describe)), counts[spec.Kind(true)] > 0
}

// PlanUse counts, for each plan of a limit, the keys whose overrides name it. A prefix or a network counts as one key.
type PlanUse map[string]int

// PlanUse reads the overrides of a limit that have not ended, including the displaced ones.
func (in *Inspector) PlanUse(limit string) PlanUse {
	use, now := PlanUse{}, time.Now()
	for _, entry := range in.parts.Overrides.Of(limit) {
		counted := "" // a key counts once, even if both its overrides name the plan
		for o := range entry.InForce(now).Both() {
			if o.Plan != "" && o.Plan != counted {
				use[o.Plan]++
				counted = o.Plan
			}
		}
	}
	return use
}

// MissingFrom returns the part of u whose plans a definition lacks.
func (u PlanUse) MissingFrom(definition *spec.Spec) PlanUse {
	missing := maps.Clone(u)
	for plan := range definition.Plans {
		delete(missing, plan)
	}
	return missing
}

// String returns, for example, `the plan "gold" (2 keys)`.
func (u PlanUse) String() string {
	describe := func(plan string) string { return fmt.Sprintf("%q (%s)", plan, display.Plural(u[plan], "key")) }
	all := convert.All(slices.Sorted(maps.Keys(u)), describe)
	if len(all) == 1 {
		return "the plan " + all[0]
	}
	return "the plans " + display.List(all)
}

// KeepPlansAdvice says how to remove a plan that is in use.
const KeepPlansAdvice = "keep the plan until you have given those keys another one with `jatah override`, or removed " +
	"their overrides"
