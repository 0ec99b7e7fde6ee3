package hybrid

import (
	"strings"
	"sync/atomic"
)

// A key gets its counts and its billing day apart. So an override that raises the counts leaves the key's month
// alone, and an override that moves the month leaves the counts alone.

// dayVariants keeps the variants of one quota for other billing days. They are made at their first use.
type dayVariants [31]atomic.Pointer[Limit]

func isDayOfMonth(day int) bool { return day >= 1 && day <= len(dayVariants{}) }

// billingDay returns the day on which the months of a definition begin, or 0 if it has no calendar months.
func (s *Spec) billingDay() int {
	if s.Calendar != "month" {
		return 0
	}
	return max(s.BillingDay, 1)
}

// onDay returns the variant with the same counts whose months begin on a day. It returns l if l has that day
// or no calendar months, or if there is no such day.
func (l *Limit) onDay(day int) *Limit {
	own := l.Current().billingDay()
	if own == 0 || own == day || !isDayOfMonth(day) {
		return l
	}
	if l.days.Load() == nil {
		l.days.CompareAndSwap(nil, new(dayVariants))
	}
	slot := &l.days.Load()[day-1]
	if slot.Load() == nil {
		q := l.Quota()
		q.BillingDay = day
		slot.Store(l.variant(q))
	}
	return slot.Load()
}

// withDay gives a ruling the key's billing day. That is the day of an override, or else of the plan that an override
// names, or else of l. amounts is the override from which the ruling has its plan, or nil.
func (l *Limit) withDay(r ruling, amounts *overrideEntry, key string, hash uint64, at int64) ruling {
	day := l.Current().billingDay()
	if day == 0 {
		return r
	}
	setter := l.daySetter(key, hash, at)
	switch {
	case setter != nil:
		day = setter.override.BillingDay
		r.end = min(r.end, setter.end)
	case amounts == nil:
		return r
	default:
		if named := l.root.Current().Plans[amounts.override.Plan]; named.BillingDay != 0 {
			day = named.BillingDay
		}
	}
	r.plan = r.plan.onDay(day)
	return r
}

// daySetter returns the override from which a key has its billing day, or nil.
func (l *Limit) daySetter(key string, hash uint64, at int64) *overrideEntry {
	setter := l.overrides.Load().findDay(key, hash, at)
	if plans := l.plans.Load(); setter == nil && plans != nil {
		return plans.overrides.findDay(key, hash, at)
	}
	return setter
}

// findDay returns the override that wins among those with a billing day, or nil. t may be nil.
func (t *overrideTable) findDay(key string, hash uint64, now int64) (winner *overrideEntry) {
	if t == nil {
		return nil
	}
	if own := t.ofKey(key, hash); own.setsDay(now) {
		return own
	}
	for node := t.prefixes.Load(); node != nil && strings.HasPrefix(key, node.label); node = node.child(key[0]) {
		if node.entry.setsDay(now) {
			winner = node.entry
		}
		key = key[len(node.label):]
		if key == "" {
			break
		}
	}
	return winner
}

// setsDay says that the override gives its keys a billing day at a time. o may be nil.
func (o *overrideEntry) setsDay(now int64) bool {
	if o == nil || o.override.BillingDay == 0 {
		return false
	}
	return now < o.end && !o.plan.unfit.Load()
}

// checkDay says whether the billing day of an override fits the limit.
func (s *Spec) checkDay(o *Override) error {
	switch {
	case o.BillingDay == 0:
		return nil
	case o.Block:
		return badOverride("block", "a block has no billing day; give only one of them")
	case !isDayOfMonth(o.BillingDay):
		return badOverride("billing_day", "the billing day is %d; give a day of the month, from 1 to 31", o.BillingDay)
	case s.billingDay() == 0:
		return badOverride("billing_day", "a billing day needs a limit with the calendar month, and %q is none", s.Name)
	}
	return nil
}
