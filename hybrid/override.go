package hybrid

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// This file says which override holds for a key. override_set.go changes the overrides that are set at run time.

// Origin says where an override comes from.
type Origin uint8

// The origins of an override. A later one wins over an earlier one.
const (
	NoOverride   Origin = iota
	InDefinition        // Spec.Overrides
	AtRunTime           // Limit.SetOverrides
)

// noEnd is the end of an override that has none.
const noEnd = math.MaxInt64

// overrideEntry is an override in an overrideTable.
type overrideEntry struct {
	plan     *Limit // nil: a block
	end      int64  // by the engine's clock
	override *spec.Override
	onlyDay  bool // it sets a billing day and nothing else; plan is the limit itself
	index    int  // in runTimeOverrides.ends, if it has an end; under Engine.defining
}

// entryFor returns the entry for an override without an end. Overrides with equal quotas share one variant, and so its
// standing credit. The billing day is not a part of that quota: see withDay.
func (l *Limit) entryFor(o *spec.Override) *overrideEntry {
	entry := &overrideEntry{end: noEnd, override: o, onlyDay: spec.OnlySetsDay(o)}
	switch {
	case entry.onlyDay:
		entry.plan = l.root
	case !o.Block:
		entry.plan = l.variant(newQuota(quota.Overridden, o.Plan, spec.QuotaOf(o)))
	}
	return entry
}

func (o *overrideEntry) isBlock() bool { return o.plan == nil }

// holds says that the override blocks its keys at a time, or gives them amounts.
func (o *overrideEntry) holds(now int64) bool {
	usable := o.isBlock() || !o.plan.unfit.Load()
	return usable && !o.onlyDay && now < o.end
}

// setsAmounts says that the override gives its keys amounts at a time.
func (o *overrideEntry) setsAmounts(now int64) bool { return !o.isBlock() && o.holds(now) }

// setsDay says that the override gives its keys a billing day at a time.
func (o *overrideEntry) setsDay(now int64) bool {
	return o.override.BillingDay != 0 && now < o.end && !o.plan.unfit.Load()
}

// ruling is what the overrides of a key say at one time.
type ruling struct {
	plan       *Limit        // see Limit.For
	blockedFor time.Duration // see Limit.BlockedFor
	end        int64         // when the key may get other amounts, because an override ends; or noEnd
}

// capWait shortens the wait of a refusal by the key's amounts. These amounts say nothing of the time after their end.
func (r ruling) capWait(wait time.Duration, now int64) time.Duration {
	if r.end == noEnd {
		return wait
	}
	return min(wait, time.Duration(max(1, r.end-now)))
}

// mayOverride says that some key may have an override. It is cheap enough for each take.
func (l *Limit) mayOverride() bool { return l.overrides.Load() != nil || l.plans.Load() != nil }

// mayOverrideKey says that this key may have an override. It is cheaper than rulingAt.
func (l *Limit) mayOverrideKey(key string, hash uint64) bool {
	if l.overrides.Load().mayHave(key, hash) {
		return true
	}
	plans := l.plans.Load()
	return plans != nil && plans.overrides.mayHave(key, hash)
}

// hashOf returns the hash by which an overrideTable finds a key. It is the same under all plans.
func (l *Limit) hashOf(key string) uint64 {
	hash, _ := l.root.def.Load().place(key)
	return hash
}

// rulingAt returns the ruling for a key at a time. Only the first use of a billing day locks and allocates.
func (l *Limit) rulingAt(key string, hash uint64, at int64) ruling {
	r := ruling{plan: l, end: noEnd}
	amounts, _ := l.findOverride(key, hash, at, (*overrideEntry).holds)
	if amounts != nil && amounts.isBlock() {
		r.blockedFor = l.overrides.Load().blockedFor(key, hash, amounts, at)
		amounts, _ = l.findOverride(key, hash, at, (*overrideEntry).setsAmounts)
	}
	if amounts != nil {
		r.plan, r.end = amounts.plan, amounts.end
	}
	return l.withDay(r, amounts, key, hash, at)
}

// rulingFor is rulingAt for a take. If the cost can never pass under the present amounts, the ruling ends only when
// amounts follow under which it can.
func (l *Limit) rulingFor(key string, hash uint64, cost, now int64) ruling {
	r := l.rulingAt(key, hash, now)
	if r.end == noEnd || r.plan.fits(cost) {
		return r
	}
	for r.end != noEnd {
		next := l.rulingAt(key, hash, r.end)
		if next.plan.fits(cost) {
			break
		}
		r.end = next.end
	}
	return r
}

// fits says that a full key of this plan lets a cost pass.
func (l *Limit) fits(cost int64) bool {
	s := &l.def.Load().spec
	return s.FirstRate.Count > 0 && cost <= s.Capacity
}

// findOverride returns the override of a key that passes a test, or nil. Those of the definition come last.
func (l *Limit) findOverride(key string, hash uint64, at int64, passes overrideTest) (*overrideEntry, Origin) {
	if o := l.overrides.Load().find(key, hash, at, passes); o != nil {
		return o, AtRunTime
	}
	if plans := l.plans.Load(); plans != nil {
		return plans.overrides.find(key, hash, at, passes), InDefinition
	}
	return nil, NoOverride
}

// blockedFor returns the time until no block holds for a key. The block of a prefix may follow the present block.
func (t *overrideTable) blockedFor(key string, hash uint64, block *overrideEntry, now int64) time.Duration {
	for block.end != noEnd {
		next := t.find(key, hash, block.end, (*overrideEntry).holds)
		if next == nil || !next.isBlock() {
			return time.Duration(block.end - now)
		}
		block = next
	}
	return bucket.Never
}

// For returns the plan that holds for a key: that of its override, or else l. A block does not change the plan.
func (l *Limit) For(key string) *Limit {
	if !l.mayOverride() {
		return l
	}
	return l.rulingAt(key, l.hashOf(key), l.e.Now()).plan
}

// NeverFits says that a cost fits neither the present amounts of a key, nor those that follow when overrides end.
// A limit in dry run lets every cost pass.
func (l *Limit) NeverFits(key string, cost int64) bool {
	r := l.rulingFor(key, l.hashOf(key), cost, l.e.Now())
	return !r.plan.fits(cost) && r.end == noEnd && !r.plan.Current().DryRun
}

// BlockedFor returns the time until no block holds for a key. It is 0 if the key is not blocked, and may be
// bucket.Never. The blocks of parents do not count.
func (l *Limit) BlockedFor(key string) time.Duration {
	return l.rulingAt(key, l.hashOf(key), l.e.Now()).blockedFor
}

// OverrideFor returns the override that holds for a key now. It may be a block. The caller must not change its Rates.
func (l *Limit) OverrideFor(key string) (spec.Override, Origin) {
	return l.overrideFor(key, (*overrideEntry).holds)
}

// AmountsOverrideFor is OverrideFor without blocks. It returns the override from which the key has its amounts.
func (l *Limit) AmountsOverrideFor(key string) (spec.Override, Origin) {
	return l.overrideFor(key, (*overrideEntry).setsAmounts)
}

func (l *Limit) overrideFor(key string, passes overrideTest) (spec.Override, Origin) {
	if o, origin := l.findOverride(key, l.hashOf(key), l.e.Now(), passes); o != nil {
		return *o.override, origin
	}
	return spec.Override{}, NoOverride
}

// CheckEffect says why an override has no effect under the present definition: its plan is gone, or its amounts do not
// fit. The error is nil or an [*OverrideError].
func (l *Limit) CheckEffect(o spec.Override) error { return spec.CheckEffect(l.root.Current(), &o) }
