package bucket

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func monthly(t *testing.T, zone string, billingDay int) *Rule {
	t.Helper()
	return mustCompile(t, Spec{Algorithm: "fixed_window", Rates: []Rate{Per(1000, month)}, Calendar: "month",
		Timezone: zone, BillingDay: billingDay})
}

// dayStart is the first instant of a date in a zone.
type dayStart struct {
	at   int64
	date time.Time // noon in UTC
}

// walkDates finds the start of each date by stepping the wall clock in quarter hours. A date that the zone skipped
// starts together with the next one.
func walkDates(zone *time.Location, fromYear, toYear int) (starts []dayStart) {
	date := time.Date(fromYear, 1, 3, 12, 0, 0, 0, time.UTC)
	for now := date.AddDate(0, 0, -2); date.Year() <= toYear; now = now.Add(15 * time.Minute) {
		y, m, d := now.In(zone).Date()
		for today := time.Date(y, m, d, 12, 0, 0, 0, time.UTC); !today.Before(date); date = date.AddDate(0, 0, 1) {
			starts = append(starts, dayStart{now.UnixNano(), date})
		}
	}
	return starts
}

// begins reports whether a billing month starts on this date.
func (s dayStart) begins(billingDay int) bool {
	isLastDay := s.date.AddDate(0, 0, 1).Day() == 1
	if isLastDay {
		return s.date.Day() <= billingDay
	}
	return s.date.Day() == billingDay
}

func TestBillingMonthsAgainstAWalkThroughTheDates(t *testing.T) {
	scale.SkipUnderRace(t)
	for _, c := range []struct {
		zone     string
		from, to int
	}{
		{"UTC", 2099, 2101}, // 2100 is no leap year
		{"Europe/Berlin", 2023, 2025},
		{"America/Sao_Paulo", 2016, 2018}, // skips midnights
		{"Pacific/Apia", 2011, 2012},      // skips 30 December
		{"America/St_Johns", 2006, 2008},  // goes back across midnight
		{"America/Havana", 2019, 2020},    // shows midnight twice
		{"Australia/Lord_Howe", 2024, 2024},
	} {
		zone, err := loadZone(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		dates := walkDates(zone, c.from, c.to)
		for billingDay := 1; billingDay <= 31; billingDay++ {
			if billingDay > 4 && billingDay < scale.Pick(28, 0) {
				continue // every month has these days
			}
			rule := monthly(t, c.zone, billingDay)
			first := 0
			for i, next := range dates {
				if next.begins(billingDay) {
					checkMonth(t, rule, dates[first:i], next.at)
					first = i
				}
			}
		}
	}
}

// checkMonth exhausts the key on each of the given days. It must stay empty until end, and be full from then on.
func checkMonth(t *testing.T, rule *Rule, days []dayStart, end int64) {
	t.Helper()
	for _, d := range days {
		for _, now := range []int64{d.at, d.at + int64(30*time.Minute), d.at + int64(22*time.Hour)} {
			if now >= end { // a skipped date
				continue
			}
			var s State
			o, _ := rule.Take(&s, now, 1000)
			left := time.Duration(end - now)
			toldRight := o.Reset == left && rule.Wait(s, now, 1) == left && left <= rule.Retention()
			refillsAtEnd := rule.Remaining(s, end-1) == 0 && rule.Remaining(s, end) == 1000
			if !toldRight || !refillsAtEnd {
				t.Fatalf("%s at %v: %+v, want an end at %v", rule, time.Unix(0, now).UTC(), o, time.Unix(0, end).UTC())
			}
		}
	}
}

func TestChangingTheBillingDayKeepsUsageUntilTheMonthEnds(t *testing.T) {
	dates := walkDates(time.UTC, 2024, 2024)
	days := []int{1, 2, 15, 28, 29, 30, 31}
	for _, before := range days {
		for _, after := range days {
			from, to := monthly(t, "", before), monthly(t, "", after)
			for i, today := range dates[:100] {
				next := i + 1
				for !dates[next].begins(before) {
					next++
				}
				now, end := today.at+second, dates[next].at
				s := to.Convert(from.Charge(State{}, today.at, 900), now, from, Change(i%3))
				if to.Remaining(s, end-1) != 100 || to.Remaining(s, end) != 1000 {
					t.Fatalf("from day %d to %d on %v: new in %v", before, after, today.date, to.Reset(s, now))
				}
			}
		}
	}
}

func TestARefundFindsItsMonthUnderAnotherBillingDay(t *testing.T) {
	from, to := monthly(t, "", 1), monthly(t, "", 15)
	taken := wall(t, "2023-03-10T00:00:00Z")
	s := from.Charge(State{}, taken, 400)
	take := Taken{Ago: time.Minute, Reset: from.Reset(s, taken)}
	now := taken + int64(take.Ago)
	if got := to.Remaining(to.Refund(to.Convert(s, now, from, Switched), now, 100, take), now); got != 700 {
		t.Errorf("%d are left, want 700", got)
	}
}

func TestARefundStaysInItsBillingMonth(t *testing.T) {
	rule := monthly(t, "", 31)
	taken := wall(t, "2023-02-27T23:00:00Z")
	s := rule.Charge(State{}, taken, 400)
	s = rule.Refund(s, taken+int64(time.Minute), 100, Taken{Ago: time.Minute})
	expect.Equal(t, "tokens after a refund in the same month", rule.Remaining(s, s.Updated), 700)
	now := taken + int64(2*time.Hour)
	s = rule.Refund(rule.Charge(s, now, 500), now, 300, Taken{Ago: 2 * time.Hour})
	expect.Equal(t, "tokens after a refund for the month before", rule.Remaining(s, now), 500)
}

func TestBillingDayInTheTextOfARule(t *testing.T) {
	const months = "1000/month" + fixed + ",calendar=month"
	if got, want := monthly(t, "", 1).String(), monthly(t, "", 0).String(); got != want {
		t.Errorf("day 1 is written as %q, and no day as %q", got, want)
	}
	rule, err := Parse(monthly(t, "", 31).String())
	if err != nil || rule.Spec().BillingDay != 31 {
		t.Errorf("read back as %v, %v", rule, err)
	}
	for _, c := range []struct {
		limit string
		day   int
	}{
		{months, 32}, {months, -1}, {"1000/month", 15}, {"1000/month" + fixed, 15},
		{"1000/d" + fixed + ",calendar=day", 1},
	} {
		if _, err := Parse(fmt.Sprint(c.limit, ",billing_day=", c.day)); !errors.Is(err, errSpec) {
			t.Errorf("%s with day %d: got %v, want errSpec", c.limit, c.day, err)
		}
	}
}
