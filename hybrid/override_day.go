package hybrid

import "sync/atomic"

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
	setter, _ := l.findOverride(key, hash, at, (*overrideEntry).setsDay)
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
