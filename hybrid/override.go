package hybrid

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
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

// overrideEntry is an override in an overrideTree.
type overrideEntry struct {
	plan     *Limit // nil: a block
	end      int64  // by the engine's clock
	override *Override
	index    int // in runTimeOverrides.ends, if it has an end; under Engine.defining
}

// holds says that the override has an effect at a time.
func (o *overrideEntry) holds(now int64) bool {
	return now < o.end && (o.plan == nil || !o.plan.unfit.Load())
}

// For returns the plan that holds for a key: that of its override, or else l. A block does not change the plan.
func (l *Limit) For(key string) *Limit {
	if !l.mayOverride() {
		return l
	}
	plan, _ := l.resolve(key, l.e.Now())
	return plan
}

// mayOverride says that some key may have an override. It is cheap enough for each take.
func (l *Limit) mayOverride() bool { return l.overrides.Load() != nil || l.plans.Load() != nil }

// resolve returns the results of For and BlockedFor at a time. It takes no lock and allocates nothing.
func (l *Limit) resolve(key string, now int64) (plan *Limit, blockedFor time.Duration) {
	tree := l.overrides.Load()
	winner, amounts := tree.find(key, now)
	if winner != amounts {
		blockedFor = tree.blockedFor(key, winner, now)
	}
	if amounts == nil {
		amounts = l.definedOverride(key)
	}
	if amounts == nil {
		return l, blockedFor
	}
	return amounts.plan, blockedFor
}

// definedOverride returns the override that the definition has for a key, or nil.
func (l *Limit) definedOverride(key string) *overrideEntry {
	t := l.plans.Load()
	if t == nil {
		return nil
	}
	o, _ := t.overrides.find(key, 0)
	return o
}

// blockedFor returns the time until no block holds for a key. The block of a prefix may follow the present block.
func (t *overrideTree) blockedFor(key string, block *overrideEntry, now int64) time.Duration {
	for block.end != noEnd {
		next, amounts := t.find(key, block.end)
		if next == amounts {
			return time.Duration(block.end - now)
		}
		block = next
	}
	return bucket.Never
}

// BlockedFor returns the time until no block holds for a key. It is 0 if the key is not blocked, and may be
// bucket.Never. The blocks of parents do not count.
func (l *Limit) BlockedFor(key string) time.Duration {
	_, wait := l.resolve(key, l.e.Now())
	return wait
}

// OverrideFor returns the override that holds for a key now. It may be a block. The caller must not change its Rates.
func (l *Limit) OverrideFor(key string) (Override, Origin) {
	winner, _ := l.overrides.Load().find(key, l.e.Now())
	return l.orDefined(winner, key)
}

// AmountsOverrideFor is OverrideFor without blocks. It returns the override from which the key has its amounts.
func (l *Limit) AmountsOverrideFor(key string) (Override, Origin) {
	_, amounts := l.overrides.Load().find(key, l.e.Now())
	return l.orDefined(amounts, key)
}

func (l *Limit) orDefined(atRunTime *overrideEntry, key string) (Override, Origin) {
	if atRunTime != nil {
		return *atRunTime.override, AtRunTime
	}
	if defined := l.definedOverride(key); defined != nil {
		return *defined.override, InDefinition
	}
	return Override{}, NoOverride
}

// CheckEffect says why an override has no effect under the present definition: its plan is gone, or its amounts do not
// fit. The error is nil or an [*OverrideError].
func (l *Limit) CheckEffect(o Override) error { return l.root.Current().checkEffect(&o) }
