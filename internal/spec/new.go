package spec

import (
	"strings"
	"time"
)

// A definition that a user writes today is held to stricter rules, and gets better defaults, than one that a node has
// stored or has received from another node. Those must keep their meaning, or two versions in one cluster would
// disagree. So Accept turns a new definition into one that every version reads alike.

// CalendarNone is the Calendar that asks for windows from 1970. It is stored as no calendar.
const CalendarNone = "none"

// Accept validates a new definition, and returns it in the form in which nodes store it. The error is as in Validate.
func (s Spec) Accept() (Spec, error) {
	s = s.Normalized()
	if err := s.Validate(); err != nil {
		return Spec{}, err
	}
	if unit := s.MissingCalendar(); unit != "" && len(s.rates()) == 1 {
		return Spec{}, Errorf(s.Name, "without a calendar, windows count from 1970, and do not begin with the %s: "+
			"add `calendar: %[1]s` (in Go, jatah.Calendar%s), or `calendar: none` if you want such windows",
			unit, strings.ToUpper(unit[:1])+unit[1:])
	}
	if s.Algorithm == Concurrency && len(s.Costs) > 0 {
		return Spec{}, Errorf(s.Name, "costs can never apply, because each request holds one permit: remove `costs`")
	}
	return s.withoutCalendarNone(), nil
}

// Acceptable returns a stored definition as a user has to write it, so that a limit can be read, edited and written.
func (s Spec) Acceptable() Spec {
	if s.MissingCalendar() != "" && len(s.rates()) == 1 {
		s.Calendar = CalendarNone
	}
	if s.Algorithm == Concurrency {
		s.Costs = nil
	}
	return s
}

func (s Spec) withoutCalendarNone() Spec {
	if s.Algorithm == FixedWindow && s.Calendar == CalendarNone {
		s.Calendar = ""
	}
	return s
}

// calendarUnits are the periods whose windows differ from those of the calendar, even in UTC.
var calendarUnits = map[time.Duration]string{
	7 * 24 * time.Hour: "week", 30 * 24 * time.Hour: "month", 365 * 24 * time.Hour: "year",
}

// MissingCalendar returns the unit of a fixed window that needs a calendar and has none, or "". Envoy's limits need
// none, because their windows must match those of Envoy's own service.
func (s *Spec) MissingCalendar() string {
	if s.Algorithm != FixedWindow || s.Calendar != "" || strings.HasPrefix(s.Name, EnvoyPrefix) {
		return ""
	}
	for _, rate := range s.rates() { // plans and overrides have the same periods
		if unit, ok := calendarUnits[rate.Per]; ok {
			return unit
		}
	}
	return ""
}

// Normalized returns a new definition with the numbers that nodes store for it. It does not validate.
func (s Spec) Normalized() Spec { return s.withUnlimitedClamped().WithAverageBursts() }

// WithAverageBursts writes the default burst into a new definition of a BurstAverage, and into its plans and
// overrides. It returns any other definition unchanged.
func (s Spec) WithAverageBursts() Spec {
	if s.Algorithm != BurstAverage {
		return s
	}
	s = Clone(s)
	s.Burst = s.NewBurst(DefaultQuota(s))
	for name, plan := range s.Plans {
		plan.Burst = s.NewBurst(plan)
		s.Plans[name] = plan
	}
	for i := range s.Overrides {
		s.Overrides[i].Burst = s.NewBurst(QuotaOf(&s.Overrides[i]))
	}
	return s
}

// NewBurst returns the Burst to store for a new quota of the limit. The default is the count of the rate, and a
// BurstAverage must store it, because that algorithm reads a stored 0 as 1.
func (s *Spec) NewBurst(q Quota) int64 {
	if s.Algorithm != BurstAverage || q.Burst != 0 {
		return q.Burst
	}
	if rates := RatesOf(q); len(rates) == 1 {
		return max(0, rates[0].Count)
	}
	return 0
}
