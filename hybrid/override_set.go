package hybrid

import (
	"container/heap"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// An override that is set at run time puts its keys under a hidden plan. So all that follows from a change of plan
// follows here too: the key keeps its use, and cells, credit and refusals of the old plan no longer match.
//
// An override that names a plan has a hidden copy of that plan. Otherwise the record of a key could not tell the plan
// of an ended override from one that the caller has chosen.

// copyOfPlan begins the name of the hidden copy of a plan.
const copyOfPlan = owner.OverridePlan + "plan="

// maxEndsPerTick bounds the work of dropEnded. An override that has ended has no effect while it waits.
const maxEndsPerTick = 5000

// runTimeOverrides is what a limit needs to change its overrides. Only holders of Engine.defining write to it.
type runTimeOverrides struct {
	table    overrideTable
	plans    lazymap.Map[string, *hiddenPlan] // by name
	ends     endHeap
	firstEnd atomic.Int64 // of ends
	search   prefixSearch // it has its own lock
}

// hiddenPlan is the plan of all overrides with the same amounts, or with the same Plan.
type hiddenPlan struct {
	handle *Limit
	effect Override // any of these overrides
	users  int
}

// hiddenName returns the name of an override's hidden plan. It is the same on every node.
func (o *Override) hiddenName() string {
	if o.Plan != "" {
		return copyOfPlan + o.Plan
	}
	return fmt.Sprintf("%s%v%v,%d,%d", owner.OverridePlan, o.Rate, o.Rates, o.Burst, o.Max)
}

// NamedPlan returns the name in Spec.Plans that the name of a key's plan stands for.
// The result is "" for the limit's own amounts, and for those of an override.
func NamedPlan(name string) string {
	_, name = cutDay(name)
	name, _ = SplitPlanName(strings.TrimPrefix(name, copyOfPlan))
	if IsOverridePlan(name) {
		return ""
	}
	return name
}

// OnOverridesChanged sets the function that is told when overrides were set or removed, or have ended.
// f must not block.
func (l *Limit) OnOverridesChanged(f func()) { l.onOverrides.Store(&f) }

// SetOverrides changes the overrides of this node that win over those of the definition. It first removes those with
// the Key or Prefix of an entry in remove. Then each entry in set replaces the one with the same Key or Prefix.
// The work depends on the size of the change only.
//
// The overrides last through changes of the definition, but not through Engine.Remove. One that does not fit the
// definition has no effect until it fits: see CheckEffect.
func (l *Limit) SetOverrides(set, remove []Override) {
	if len(set) == 0 && len(remove) == 0 { // a limit without overrides needs no memory for them
		return
	}
	l.e.defining.Lock()
	c := l.beginChange()
	for i := range remove {
		c.put(&remove[i], nil)
	}
	for _, o := range set {
		o.Rates = slices.Clone(o.Rates)
		c.put(&o, c.newEntry(&o))
	}
	c.publish()
	l.e.defining.Unlock()
	c.follow()
}

// dropEnded removes the overrides that have ended.
func (l *Limit) dropEnded(now int64) {
	if now < l.firstEnd() {
		return
	}
	if !l.e.defining.TryLock() { // the next tick tries again
		return
	}
	c := l.beginChange()
	for range maxEndsPerTick {
		if now < c.ends.first() {
			break
		}
		c.put(c.ends[0].override, nil)
	}
	c.publish()
	l.e.defining.Unlock()
	c.follow()
}

// firstEnd returns the earliest end of an override, or noEnd.
func (l *Limit) firstEnd() int64 {
	if all := l.runTime.Load(); all != nil {
		return all.firstEnd.Load()
	}
	return noEnd
}

// hiddenPlans yields the hidden plans of the overrides that were set at run time.
func (l *Limit) hiddenPlans(yield func(string, *hiddenPlan) bool) {
	if all := l.runTime.Load(); all != nil {
		all.plans.Range(yield)
	}
}

// hiddenPlan returns a hidden plan that is in effect, or nil.
func (l *Limit) hiddenPlan(name string) *Limit {
	all := l.runTime.Load()
	if all == nil {
		return nil
	}
	if plan, ok := all.plans.Load(name); ok && !plan.handle.unfit.Load() {
		return plan.handle
	}
	return nil
}

// hasHiddenPlans says that some keys may have other amounts than the definition knows of.
func (l *Limit) hasHiddenPlans() bool {
	all := l.runTime.Load()
	return all != nil && all.plans.Len() > 0
}

// define compiles a hidden plan under a definition of its limit.
func (p *hiddenPlan) define(name string, s *Spec) {
	if err := s.checkEffect(&p.effect); err != nil {
		p.handle.unfit.Store(true)
		return
	}
	amounts := p.effect.amounts()
	if p.effect.Plan != "" {
		amounts = s.Plans[p.effect.Plan]
	}
	p.handle.define(name, s.with(amounts))
	p.handle.unfit.Store(false)
}

// overrideChange is one change of a limit's overrides. No decision sees a key between its removal and its new entry.
type overrideChange struct {
	*runTimeOverrides
	limit *Limit

	// What publish writes to the table.
	keys     map[string]*overrideEntry // a nil entry is a removal
	prefixes *prefixTree

	// What may have another plan now.
	movedKeys, movedPrefixes []string
}

// beginChange starts a change. The caller holds Engine.defining until it has published the change.
func (l *Limit) beginChange() *overrideChange {
	if l.runTime.Load() == nil {
		l.runTime.Store(&runTimeOverrides{})
	}
	all := l.runTime.Load()
	return &overrideChange{runTimeOverrides: all, limit: l.root, keys: map[string]*overrideEntry{},
		prefixes: all.table.prefixes.Load()}
}

// newEntry returns the entry for an override, or nil if the override has ended or names no key.
func (c *overrideChange) newEntry(o *Override) *overrideEntry {
	ended := !o.Until.IsZero() && !o.Until.After(time.Unix(0, c.limit.e.Now()))
	if ended || o.Key+o.Prefix == "" {
		return nil
	}
	entry := &overrideEntry{end: noEnd, override: o, onlyDay: o.onlySetsDay()}
	if !o.Until.IsZero() && o.Until.Before(time.Unix(0, noEnd)) {
		entry.end = o.Until.UnixNano()
		heap.Push(&c.ends, entry)
	}
	switch {
	case entry.onlyDay:
		entry.plan = c.limit
	case !o.Block:
		entry.plan = c.usePlan(o)
	}
	return entry
}

// usePlan finds or makes the hidden plan of an override.
func (c *overrideChange) usePlan(o *Override) *Limit {
	name := o.hiddenName()
	plan, ok := c.plans.Load(name)
	if !ok {
		plan = &hiddenPlan{handle: &Limit{family: c.limit.family}, effect: *o}
		plan.define(name, c.limit.Current())
		c.plans.Store(name, plan)
	}
	plan.users++
	return plan.handle
}

// release frees what an entry has used.
func (c *overrideChange) release(entry *overrideEntry) {
	if entry.end != noEnd {
		heap.Remove(&c.ends, entry.index)
	}
	if entry.isBlock() || entry.onlyDay {
		return
	}
	name := entry.override.hiddenName()
	plan, _ := c.plans.Load(name)
	plan.users--
	if plan.users == 0 {
		c.plans.Delete(name)
	}
}

// put replaces the entry for the Key or Prefix of o. A nil entry removes it.
func (c *overrideChange) put(o *Override, entry *overrideEntry) {
	type effect struct {
		plan *Limit
		day  int
	}
	var before, after effect
	old := c.swap(o, entry)
	if old != nil {
		before = effect{old.plan, old.override.BillingDay}
		c.release(old)
	}
	if entry != nil {
		after = effect{entry.plan, entry.override.BillingDay}
	}
	switch {
	case before == after:
	case o.Prefix != "":
		c.movedPrefixes = append(c.movedPrefixes, o.Prefix)
	default:
		c.movedKeys = append(c.movedKeys, o.Key)
	}
}

// swap notes the new entry for the Key or Prefix of o, and returns the one before. Both may be nil.
func (c *overrideChange) swap(o *Override, entry *overrideEntry) (old *overrideEntry) {
	if o.Prefix != "" {
		c.prefixes, old = c.prefixes.with(o.Prefix, entry)
		return old
	}
	old, changedBefore := c.keys[o.Key]
	if !changedBefore {
		old = c.table.ofKey(o.Key, c.limit.hashOf(o.Key))
	}
	c.keys[o.Key] = entry
	return old
}

// publish lets decisions see the change.
func (c *overrideChange) publish() {
	c.table.prefixes.Store(c.prefixes)
	for key, entry := range c.keys {
		c.table.setKey(key, c.limit.hashOf(key), entry)
	}
	c.limit.overrides.Store(c.table.orNil())
	c.firstEnd.Store(c.ends.first())
}

// endHeap is a [heap.Interface] of the overrides that have an end.
type endHeap []*overrideEntry

// first returns the earliest end, or noEnd.
func (h *endHeap) first() int64 {
	if len(*h) == 0 {
		return noEnd
	}
	return (*h)[0].end
}

func (h *endHeap) Len() int           { return len(*h) }
func (h *endHeap) Less(i, j int) bool { return (*h)[i].end < (*h)[j].end }

func (h *endHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *endHeap) Push(x any) {
	entry, _ := x.(*overrideEntry)
	entry.index = len(*h)
	*h = append(*h, entry)
}

func (h *endHeap) Pop() any {
	last := len(*h) - 1
	entry := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return entry
}
