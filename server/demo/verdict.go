package demo

import (
	"fmt"
	"math"
	"time"
)

// verdict is the result of the run.
type verdict struct {
	kept  bool
	lines []string
}

func (v *verdict) say(format string, args ...any) {
	v.lines = append(v.lines, fmt.Sprintf(format, args...))
}

// conclude computes the verdict from the journal. The two promises come last.
func conclude(s *scenario) verdict {
	records := s.journal.all()
	v := verdict{kept: true}
	v.say("")
	v.say("verdict")
	v.checkHotKey(s, records, s.fault, s.length)
	v.describeFault(s, records, s.fault, s.length)
	v.checkPromises(s, records)
	return v
}

func hotIn(from, to time.Duration) func(record) bool {
	return func(r record) bool { return r.key == 0 && r.done >= from && r.done < to }
}

// checkHotKey compares the hot key's admissions with b + r*t.
func (v *verdict) checkHotKey(s *scenario, records []record, f fault, end time.Duration) {
	r := perSecond(s.Limit.Rate)
	b := float64(burst(s.Limit))
	last := end
	for _, rec := range records {
		last = max(last, rec.done)
	}
	all := summarize(records, hotIn(0, last+1))
	v.say("  %s sent %d requests in %.1f s; %d were admitted", users[0], all.offered(), end.Seconds(), all.admitted)
	v.say("  the limit allows b + r·t = %.0f + %.4g·%.1f = %.0f", b, r, last.Seconds(), math.Floor(b+r*last.Seconds()))

	used := func(from, to time.Duration, extra float64) string {
		part, ok := s.usedOf(records, from, to, extra)
		if !ok {
			return "-"
		}
		return fmt.Sprintf("%.1f %%", 100*part)
	}
	v.say("  used of the limit: %s before, %s while %s was gone, %s after",
		used(0, f.killed, b), used(f.killed, min(f.back, end), 0), s.name(s.victim), used(f.back, end, 0))
}

// usedOf divides the hot key's admissions in a part of the run by r*t plus an allowance. ok is false if there were no
// requests.
func (s *scenario) usedOf(records []record, from, to time.Duration, extra float64) (part float64, ok bool) {
	hot := summarize(records, hotIn(from, to))
	allowed := extra + perSecond(s.Limit.Rate)*(to-from).Seconds()
	if to <= from || hot.offered() == 0 {
		return 0, false
	}
	return float64(hot.admitted) / allowed, true
}

// count formats a number with a noun in singular or plural.
func count(n int, thing string) string {
	if n != 1 {
		thing += "s"
	}
	return fmt.Sprintf("%d %s", n, thing)
}

// describeFault describes the effect of the crash on the callers.
func (v *verdict) describeFault(s *scenario, records []record, f fault, end time.Duration) {
	steady := summarize(records, func(r record) bool { return r.done < f.killed })
	v.say("  decision time without faults: p50 %s, p99 %s", short(steady.p50), short(steady.p99))
	lost := 0
	for _, r := range records {
		if r.outcome == failed {
			lost++
		}
	}
	down := summarize(records, func(r record) bool { return r.sent >= f.killed-time.Second/10 && r.sent < f.back })
	v.say("  while %s was gone: p50 %s, p99 %s, slowest decision %s", s.name(s.victim), short(down.p50),
		short(down.p99), short(down.slowest))
	v.say("  requests without a decision: %d, at %s when it died", lost, s.name(s.victim))
	v.say("  decided by fallback: %d before, %d while %s was gone, %d after",
		fallbacks(records, 0, f.killed), fallbacks(records, f.killed, f.back), s.name(s.victim),
		fallbacks(records, f.back, end+time.Hour))
	if n := s.load.lost.Load(); n > 0 {
		v.say("  %d more requests were planned, but this machine was too busy", n)
	}
}

func fallbacks(records []record, from, to time.Duration) int {
	n := 0
	for _, r := range records {
		if r.byFallback && r.done >= from && r.done < to {
			n++
		}
	}
	return n
}
