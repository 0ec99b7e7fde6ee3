package bucket

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func monthly(t *testing.T, zone string) *Meter {
	t.Helper()
	return mustCompile(t, Spec{Algorithm: "fixed_window", Rates: []Rate{Per(1000, month)}, Calendar: "month",
		Timezone: zone})
}

// dayStart is the first instant of a date in a zone.
type dayStart struct {
	at   Instant
	date time.Time // noon in UTC
}

// walkDates finds the start of each date by stepping the wall clock in quarter hours. A date that the zone skipped
// starts together with the next one.
func walkDates(zone *time.Location, fromYear, toYear int) (starts []dayStart) {
	date := time.Date(fromYear, 1, 3, 12, 0, 0, 0, time.UTC)
	for now := date.AddDate(0, 0, -2); date.Year() <= toYear; now = now.Add(15 * time.Minute) {
		y, m, d := now.In(zone).Date()
		for today := time.Date(y, m, d, 12, 0, 0, 0, time.UTC); !today.Before(date); date = date.AddDate(0, 0, 1) {
			starts = append(starts, dayStart{clock.At(now), date})
		}
	}
	return starts
}

func TestMonthsAgainstAWalkThroughTheDates(t *testing.T) {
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
		meter, first := monthly(t, c.zone), 0
		for i, next := range dates {
			if next.date.Day() == 1 {
				checkMonth(t, meter, dates[first:i], next.at)
				first = i
			}
		}
	}
}

// checkMonth exhausts the key on each of the given days. It must stay empty until end, and be full from then on.
func checkMonth(t *testing.T, meter *Meter, days []dayStart, end Instant) {
	t.Helper()
	for _, d := range days {
		for _, now := range []Instant{d.at, d.at.Add(30 * time.Minute), d.at.Add(22 * time.Hour)} {
			if now >= end { // a skipped date
				continue
			}
			var s State
			o, _ := meter.Take(&s, now, 1000)
			left := end.Sub(now)
			toldRight := o.Reset == left && meter.Wait(s, now, 1) == left && left <= meter.Retention()
			refillsAtEnd := meter.Remaining(s, end.Add(-1)) == 0 && meter.Remaining(s, end) == 1000
			if !toldRight || !refillsAtEnd {
				t.Fatalf("%s at %v: %+v, want an end at %v", meter, now.Time().UTC(), o, end.Time().UTC())
			}
		}
	}
}

func TestARefundStaysInItsMonth(t *testing.T) {
	meter := monthly(t, "")
	taken := wall(t, "2023-02-28T23:00:00Z")
	s := meter.Charge(State{}, taken, 400)
	s = meter.Refund(s, taken.Add(time.Minute), 100, Taken{Ago: time.Minute})
	expect.Equal(t, "tokens after a refund in the same month", meter.Remaining(s, s.Updated), 700)
	now := taken.Add(2 * time.Hour)
	s = meter.Refund(meter.Charge(s, now, 500), now, 300, Taken{Ago: 2 * time.Hour})
	expect.Equal(t, "tokens after a refund for the month before", meter.Remaining(s, now), 500)
}
