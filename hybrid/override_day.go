package hybrid

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// A key gets its amounts and its billing day apart. So an override that raises the amounts leaves the key's month
// alone, and an override that moves the month leaves the amounts alone. If the two come from different places, the key
// is under a copy of the plan of its amounts, which has the other day.

// dayCopies has the copies of one plan, by billing day. They are made at their first use.
type dayCopies [31]atomic.Pointer[Limit]

func isDayOfMonth(day int) bool { return day >= 1 && day <= len(dayCopies{}) }

// billingDay returns the day on which the months of a definition begin, or 0 if it has no calendar months.
func (s *Spec) billingDay() int {
	if s.Calendar != "month" {
		return 0
	}
	return max(s.BillingDay, 1)
}

// onDay returns the plan with the same amounts whose months begin on a day. It returns l if l has that day
// or no calendar months, or if there is no such day.
func (l *Limit) onDay(day int) *Limit {
	def := l.def.Load()
	own := def.spec.billingDay()
	if own == 0 || own == day || !isDayOfMonth(day) {
		return l
	}
	if def.days.Load() == nil {
		def.days.CompareAndSwap(nil, new(dayCopies))
	}
	slot := &def.days.Load()[day-1]
	if slot.Load() == nil {
		plan := &Limit{family: l.family}
		plan.define(fmt.Sprintf("%s%d,%s", owner.DayPlan, day, def.Plan), def.spec.with(Plan{BillingDay: day}))
		plan.def.Load().Transient = def.Transient
		slot.CompareAndSwap(nil, plan)
	}
	return slot.Load()
}

// cutDay splits the name of a plan that onDay has made. For any other name, the day is 0.
func cutDay(name string) (day int, plan string) {
	rest, ok := strings.CutPrefix(name, owner.DayPlan)
	if !ok {
		return 0, name
	}
	digits, plan, _ := strings.Cut(rest, ",")
	day, _ = strconv.Atoi(digits)
	if !isDayOfMonth(day) {
		return 0, name
	}
	return day, plan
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

// chosen returns the handle that stands for the caller's choice, given the name of the plan that a key was under.
// The amounts of an override are not that choice, so they stand for the limit itself, on the same billing day.
// The result is false for an unknown plan, and for amounts that are new here if no override concerns the key.
func (l *Limit) chosen(name, key string) (*Limit, bool) {
	day, name := cutDay(name)
	if owner.IsOverride(name) {
		name = ""
	}
	if day == 0 && !owner.IsAmounts(name) {
		return l.Plan(name)
	}
	if _, origin := l.AmountsOverrideFor(key); origin != NoOverride { // of the choice, only the day has an effect
		root := l.root.Current()
		plan, amounts := SplitPlanName(name)
		return l.root.onDay(cmp.Or(day, amounts.BillingDay, root.Plans[plan].BillingDay, root.billingDay())), true
	}
	if plan, ok := l.Plan(name); ok || !owner.IsAmounts(name) {
		return plan, ok
	}
	// This node does not keep these amounts. It makes a handle for them only if an override moves the key's month.
	dayIsOverridden := day != 0 || l.daySetter(key, l.hashOf(key), l.e.Now()) != nil
	if !dayIsOverridden {
		return nil, false
	}
	plan, err := l.newAmounts(name, func(*Limit) any { return nil })
	return plan, err == nil
}

// ForRecord is For under the plan that a look at the key has named. It returns nil if this node lacks that plan.
func (l *Limit) ForRecord(plan, key string) *Limit { return l.e.find(l.Current().Name, plan, key) }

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
