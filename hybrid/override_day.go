package hybrid

import "sync/atomic"

// A key gets its counts and its billing day apart. So an override that raises the counts leaves the key's month
// alone, and an override that moves the month leaves the counts alone.

// dayVariants keeps the variants of one quota for other billing days. They are made at their first use.
type dayVariants [31]atomic.Pointer[Limit]

// onDay returns the variant with the same counts whose months begin on a day. It returns l if l has that day
// or no calendar months, or if there is no such day.
func (l *Limit) onDay(day int) *Limit {
	own := l.def.Load().spec.MonthStart
	if own == 0 || own == day || day < 1 || day > len(dayVariants{}) {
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
	day := l.def.Load().spec.MonthStart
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
