package demo

import (
	"cmp"
	"fmt"
	"io"
	"slices"
)

// A tally counts requests by outcome.
type tally struct {
	sent, admitted, denied, failed int
	fallbacks                      int // decided by a fallback
	fallbackDenials                int // the part of denied that a fallback decided
}

func count(records []record) tally {
	t := tally{sent: len(records)}
	for _, r := range records {
		switch {
		case r.Err != nil:
			t.failed++
		case r.OK:
			t.admitted++
		default:
			t.denied++
		}
		if r.byFallback() {
			t.fallbacks++
			if !r.OK {
				t.fallbackDenials++
			}
		}
	}
	return t
}

// stalls are the faults that a busy machine adds to those of the story.
type stalls struct{ timeouts, pauses int }

// faults returns how many faults widen the bounds. One stall times out many requests, so together they count once.
func (s stalls) faults() int { return s.pauses + min(s.timeouts, 1) }

// A verdict prints measurements, and checks them against docs/reference/guarantees.md.
type verdict struct {
	out    io.Writer
	broken bool
	stalls stalls // of the current act
	faults int    // caused by stalls, in all acts so far
}

func (v *verdict) say(format string, args ...any) { fmt.Fprintf(v.out, format+"\n", args...) }

// show prints a measurement about which nothing is promised.
func (v *verdict) show(label, format string, args ...any) {
	v.say("         %-20s %s", label, fmt.Sprintf(format, args...))
}

// check prints a measurement, and whether its promise held.
func (v *verdict) check(held bool, label, format string, args ...any) {
	mark := "ok"
	if !held {
		mark = "BROKEN"
		v.broken = true
	}
	v.say("  %-6s %-20s %s", mark, label, fmt.Sprintf(format, args...))
}

// noteStalls reports stalls, and adds them to those of the act. Call it before the act's checks.
func (v *verdict) noteStalls(s stalls) {
	v.faults -= v.stalls.faults()
	v.stalls.timeouts += s.timeouts
	v.stalls.pauses += s.pauses
	v.faults += v.stalls.faults()
	if s.faults() > 0 {
		v.say("  note   Nodes stalled (timeouts: %d, pauses: %d). Is this machine busy?", s.timeouts, s.pauses)
		v.say("         A stall is a fault, so it widens the bounds below.")
	}
}

// served checks callers that stayed within their limit. Only a fallback may deny them.
func (v *verdict) served(label string, t tally) {
	answered := t.failed == 0 || v.stalls.faults() > 0
	held := t.admitted > 0 && t.denied == t.fallbackDenials && answered
	v.check(held, label, "%d of %d allowed, %d denied, %d failed", t.admitted, t.sent, t.denied, t.failed)
	if t.fallbackDenials > 0 {
		v.show("", "%d denied by a node that could not reach the owner", t.fallbackDenials)
	}
}

// limited checks all requests of one key of the limit api. The key may exceed its limit by bound, and by a burst and an
// allowance for each stall.
func (v *verdict) limited(records []record, bound int) {
	admissions := slices.DeleteFunc(slices.Clone(records), func(r record) bool { return !r.OK })
	over := int(overAdmission(admissions, apiRate, apiBurst) + 1e-6)
	widened := v.faults * (apiBurst + apiAllowance)
	text := fmt.Sprintf("%d (bound: %d)", over, bound)
	if widened > 0 {
		text = fmt.Sprintf("%d (bound: %d, plus %d for stalls)", over, bound, widened)
	}
	v.show("abuser so far", "%d of %d allowed", len(admissions), len(records))
	v.check(over <= bound+widened, "over-admission", "%s", text)
}

// overAdmission returns the most tokens that any interval of length t has admitted beyond burst + rate*t, or 0. It
// sorts the admissions.
//
// A decision happens at an unknown time between the request and its response, so an admission counts toward an interval
// only if both lie within it. The result is therefore real, however slow the responses were.
func overAdmission(admissions []record, rate, burst float64) (worst float64) {
	slices.SortFunc(admissions, func(a, b record) int { return cmp.Compare(a.Done, b.Done) })
	for _, first := range admissions {
		tokens := 0.0
		for _, last := range admissions {
			if last.Sent >= first.Sent {
				tokens++
				worst = max(worst, tokens-burst-rate*(last.Done-first.Sent).Seconds())
			}
		}
	}
	return worst
}

// exact checks a daily quota that was used up, partly during the restart and partly after it. A stall may admit one
// more burst, which is the whole quota, or strand the tokens of answers that came too late.
func (v *verdict) exact(during, after int) {
	total := during + after
	tolerance := v.stalls.faults() * dailyQuota
	held := total >= dailyQuota-v.stalls.timeouts-v.stalls.pauses && total <= dailyQuota+tolerance
	v.check(held, "daily quota", "%d during + %d after = %d of %d", during, after, total, dailyQuota)
	if held && total != dailyQuota {
		v.show("", "not exact, but within the bound for a stall")
	}
}

// guaranteed checks the quiet tenant. After a stall it may have had to borrow from the total, whose denial does not
// name a fallback.
func (v *verdict) guaranteed(t tally) {
	deniedWithoutFault := t.admitted < t.sent && v.stalls.faults() == 0
	v.check(t.admitted > 0 && !deniedWithoutFault, "quiet tenant", "%d of %d allowed", t.admitted, t.sent)
}

// blocked checks the requests of a blocked key.
func (v *verdict) blocked(t tally) {
	v.check(t.denied > 0 && t.admitted == 0, "blocked abuser", "%d of %d allowed", t.admitted, t.sent)
}

// conclude prints the result, and returns ErrBroken if any check failed.
func (v *verdict) conclude() error {
	switch {
	case v.broken:
		v.say("\nA promise was BROKEN.")
		return ErrBroken
	case v.faults > 0:
		v.say("\nEvery promise held, with bounds widened for stalls.")
	default:
		v.say("\nEvery promise held.")
	}
	return nil
}
