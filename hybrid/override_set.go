package hybrid

import (
	"container/heap"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/spec"
)

// maxEndsPerTick bounds the work of dropEnded. An override that has ended has no effect while it waits.
const maxEndsPerTick = 5000

// runTimeOverrides is what a limit needs to change its overrides. Only holders of Engine.defining write to it.
type runTimeOverrides struct {
	table    overrideTable
	ends     endHeap
	firstEnd atomic.Int64 // of ends
	search   prefixSearch // it has its own lock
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
func (l *Limit) SetOverrides(set, remove []spec.Override) {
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
func (c *overrideChange) newEntry(o *spec.Override) *overrideEntry {
	ended := !o.Until.IsZero() && !o.Until.After(time.Unix(0, c.limit.e.Now()))
	if ended || o.Key+o.Prefix == "" {
		return nil
	}
	entry := c.limit.entryFor(o)
	if !o.Until.IsZero() && o.Until.Before(time.Unix(0, noEnd)) {
		entry.end = o.Until.UnixNano()
		heap.Push(&c.ends, entry)
	}
	if !entry.isBlock() {
		c.limit.hadVariants.Store(true)
	}
	return entry
}

// put replaces the entry for the Key or Prefix of o. A nil entry removes it.
func (c *overrideChange) put(o *spec.Override, entry *overrideEntry) {
	type effect struct {
		plan *Limit
		day  int
	}
	var before, after effect
	old := c.swap(o, entry)
	if old != nil {
		before = effect{old.plan, old.override.BillingDay}
		if old.end != noEnd {
			heap.Remove(&c.ends, old.index)
		}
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
func (c *overrideChange) swap(o *spec.Override, entry *overrideEntry) (old *overrideEntry) {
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
