package bucket

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

func TestImport(t *testing.T) {
	const day = 24 * time.Hour
	now := clock.At(time.Date(2027, 4, 11, 0, 0, 0, 0, time.UTC))
	in := func(d time.Duration) Instant { return now.Add(d) }
	rates := []Rate{Per(3000, 30*day)}
	tokens := Spec{Rates: rates}
	month := Spec{Algorithm: "fixed_window", Rates: rates, Calendar: "month"}
	daily := Spec{Algorithm: "fixed_window", Rates: []Rate{Per(3000, day)}}
	anchored := Spec{Algorithm: "anchored_window", Rates: []Rate{Per(3000, 32*day)}}
	for _, c := range []struct {
		name  string
		spec  Spec
		has   int64
		row   Imported
		used  int64
		reset time.Duration
		short bool
	}{
		{"a bucket has refilled", tokens, 0, Imported{Used: 3000, ResetAt: in(day)}, 100, day, false},
		{"a bucket has more", tokens, 200, Imported{Used: 3000, ResetAt: in(day)}, 200, 2 * day, false},
		{"a bucket without a time", tokens, 100, Imported{Used: 300}, 300, 3 * day, false},
		{"a bucket's debt", tokens, 0, Imported{Used: 1 << 62}, 27000, 270 * day, true},
		{"a window has less", month, 10, Imported{Used: 50, ResetAt: in(20 * day)}, 50, 20 * day, false},
		{"a later end", month, 10, Imported{Used: 50, ResetAt: in(25 * day)}, 50, 20 * day, false},
		{"a small row", month, 700, Imported{Used: 50, ResetAt: in(time.Hour)}, 700, 20 * day, false},
		{"clock skew", month, 0, Imported{Used: 50, ResetAt: in(20*day - time.Second)}, 50, 20 * day, false},
		{"a distant end", month, 0, Imported{Used: 50, ResetAt: in(99 * day)}, 50, 20 * day, false},
		{"a window's debt", month, 0, Imported{Used: 30000}, 30000, 20 * day, false},
		{"no calendar", daily, 0, Imported{Used: 50, ResetAt: in(day + time.Hour)}, 50, day, false},
		{"anchored, no window yet", anchored, 0, Imported{Used: 50, ResetAt: in(day)}, 50, day, false},
		{"anchored, used since the loss", anchored, 10, Imported{Used: 50, ResetAt: in(day)}, 50, day, false},
		{"anchored, only the end is wrong", anchored, 50, Imported{Used: 50, ResetAt: in(day)}, 50, day, false},
		{"anchored, a small row", anchored, 700, Imported{Used: 50, ResetAt: in(day)}, 700, 32 * day, false},
		{"anchored, a distant end", anchored, 0, Imported{Used: 50, ResetAt: in(99 * day)}, 50, 32 * day, false},
		{"anchored, without a time", anchored, 0, Imported{Used: 50}, 50, 32 * day, false},
		{"anchored, debt", anchored, 0, Imported{Used: 30000, ResetAt: in(day)}, 30000, day, false},
	} {
		meter, err := Compile(c.spec)
		if err != nil {
			t.Fatal(err)
		}
		s, short := meter.Import(meter.Charge(State{}, now, c.has), now, c.row)
		if used, reset := meter.Usage(s, now)[0].Used, meter.Reset(s, now); used != c.used || reset != c.reset {
			t.Errorf("%s: %d are used for %v, want %d for %v", c.name, used, reset, c.used, c.reset)
		}
		if short != c.short {
			t.Errorf("%s: short is %v", c.name, short)
		}
		if later := in(time.Minute); c.row.ResetAt != 0 {
			s, _ = meter.Import(s, later, c.row)
			if got, want := meter.Reset(s, later), c.reset-time.Minute; got != want {
				t.Errorf("%s: after a second import, the key is full in %v, want %v", c.name, got, want)
			}
		}
	}
}

func TestImportIntoAnAnchoredWindowThatBeganEarlier(t *testing.T) {
	meter := mustCompile(t, Spec{Algorithm: "anchored_window", Rates: []Rate{Per(3000, 32*day)}})
	began := wall(t, "2027-04-01T00:00:00Z")
	now := began.Add(30 * day)
	for _, c := range []struct {
		name  string
		row   Imported
		used  int64
		reset time.Duration
	}{
		{"without a time", Imported{Used: 500}, 500, 2 * day},
		{"a later end", Imported{Used: 500, ResetAt: now.Add(9 * day)}, 500, 9 * day},
		{"a small row with a later end", Imported{Used: 50, ResetAt: now.Add(9 * day)}, 100, 2 * day},
		{"a distant end", Imported{Used: 500, ResetAt: now.Add(33 * day)}, 500, 2 * day},
		{"no usage", Imported{ResetAt: now.Add(day)}, 100, 2 * day},
	} {
		s := meter.Charge(State{}, began, 100)
		for _, after := range []time.Duration{0, time.Hour} { // the second import changes nothing
			at := now.Add(after)
			s, _ = meter.Import(s, at, c.row)
			if used, reset := meter.Usage(s, at)[0].Used, meter.Reset(s, at); used != c.used || reset != c.reset-after {
				t.Errorf("%s, after %v: %d are used for %v, want %d for %v", c.name, after, used, reset, c.used, c.reset-after)
			}
		}
	}
}

func TestAFixedWindowOutlastsARowThatEndsEarlier(t *testing.T) {
	now, end := wall(t, "2027-04-11T12:00:00Z"), wall(t, "2027-04-12T00:00:00Z")
	for _, calendar := range []string{"", "day"} {
		meter := mustCompile(t, Spec{Algorithm: "fixed_window", Rates: []Rate{Per(10, day)}, Calendar: calendar})
		for resetAt, want := range map[Instant]bool{
			0: false, end.Add(-time.Hour): true, end.Add(-maxSkew): false, end: false, end.Add(time.Hour): false,
		} {
			if got := meter.Outlasts(Imported{Used: 1, ResetAt: resetAt}, now); got != want {
				t.Errorf("%s with a reset at %v: got %t, want %t", meter, resetAt.Time().UTC(), got, want)
			}
		}
	}
}
