package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/checker"
)

// afterEffects is how long after an event a call that has failed may still count.
const afterEffects = 2 * tryTimeout

// mostExamples is how many wrong responses the report describes.
const mostExamples = 10

// counterRules say when the events of one run may change a counter.
type counterRules struct {
	troubles []span // all events, and all stalls of the machine
	losses   []loss
}

// loss is an event that may take the owner of a counter away without a handoff.
type loss struct {
	span
	copied time.Duration // the backup has all changes that were answered before this time
	empty  bool          // the backup may be lost too
}

func (r *run) counterRules() (rules counterRules) {
	r.load.mu.Lock()
	stalls := slices.Clone(r.load.stalls)
	r.load.mu.Unlock()
	events := r.events()
	for _, e := range events {
		if e.step == 0 {
			stalls = append(stalls, span{e.from, e.to})
		}
	}
	slices.SortFunc(stalls, func(a, b span) int { return cmp.Compare(b.to, a.to) })
	rules.troubles = slices.Clone(stalls)
	for _, e := range events {
		rules.troubles = append(rules.troubles, span{e.from, e.to})
		savedAll := slices.ContainsFunc(r.steps, func(d done) bool {
			return d.Number == e.step && d.Kind == Blackout && d.Orderly
		})
		if !e.losesOwner() || savedAll {
			continue
		}
		l := loss{span: span{e.from, e.to}, empty: e.losesBackups()}
		lost := max(e.from, e.lost().from)
		l.copied = lost - checker.ReplicationLag
		for _, stall := range stalls { // a stalled owner copies nothing
			if stall.meets(l.copied, lost) {
				l.copied = min(l.copied, stall.from-checker.ReplicationLag)
			}
		}
		rules.losses = append(rules.losses, l)
	}
	return rules
}

// lossesIn returns the losses that meet an interval.
func (rules counterRules) lossesIn(from, to time.Duration) []loss {
	return slices.DeleteFunc(slices.Clone(rules.losses), func(l loss) bool { return !l.meets(from, to) })
}

// countsUntil returns the last moment at which a failed call may count: after the end of the trouble that it has met.
func (rules counterRules) countsUntil(call span) time.Duration {
	end := call.to
	for _, t := range rules.troubles {
		if t.meets(call.from-afterEffects, call.to) {
			end = max(end, t.to)
		}
	}
	return end + afterEffects
}

// keptValue returns the least value that a counter has after the losses. answered are its earlier responses.
func keptValue(answered []increment, losses []loss) int64 {
	// Two losses at once, such as a crash and a stall, may take the owner and the backup.
	if len(losses) > 1 || losses[0].empty {
		return 0
	}
	least := answered[len(answered)-1].value
	for _, call := range slices.Backward(answered) {
		least = min(least, call.value)
		if call.to < losses[0].copied {
			break
		}
	}
	return least
}

// counterVerdict sums up the calls of counters.
type counterVerdict struct {
	answered, failed int
	lost, extra      int64 // tokens
	broken           []string
}

func (v *counterVerdict) brokenf(c *counter, call increment, format string, a ...any) {
	v.broken = append(v.broken, fmt.Sprintf("key %s at %.3f s: ", c.key, call.from.Seconds())+fmt.Sprintf(format, a...))
}

// doubts are the tokens by which failed calls may still change a counter. Each element says until when.
type doubts []time.Duration

// at returns the doubts that are still open at a moment.
func (d doubts) at(now time.Duration) doubts {
	return slices.DeleteFunc(d, func(until time.Duration) bool { return until < now })
}

// without returns the doubts that are left after the counter has changed by n tokens in their direction.
func (d doubts) without(n int64) doubts { return d[min(int(max(n, 0)), len(d)):] }

// check follows the responses of a counter. Without a loss, each value is the last one plus 1, apart from failed calls.
// The old and the new owner may both count a failed call, and its node refunds it if the owner's answer comes late.
func (v *counterVerdict) check(c *counter, rules counterRules) {
	answered := []increment{{}} // the counter begins at 0
	var charges, refunds doubts
	var missing int64 // tokens that only a lost owner knows, which count again if it comes back
	for _, call := range c.calls {
		if call.failed {
			v.failed++
			until := rules.countsUntil(call.span)
			charges = append(charges, until, until)
			refunds = append(refunds, until)
			continue
		}
		v.answered++
		last := answered[len(answered)-1]
		charges, refunds = charges.at(last.from), refunds.at(last.from)
		least := last.value + 1
		most := least + int64(len(charges))
		losses := rules.lossesIn(last.from, call.to)
		if len(losses) > 0 {
			least = keptValue(answered, losses) + 1
			most += 1 + missing // the call may count twice
		}
		least -= int64(len(refunds))
		if call.value < least || call.value > most {
			v.brokenf(c, call, "%d follows %d, and %d to %d are promised", call.value, last.value, least, most)
		}
		surplus := call.value - last.value - 1
		v.lost += max(0, -surplus)
		v.extra += max(0, surplus)
		// A surplus may stem from failed calls, so a missing token remains missing as long as any of those may count.
		if surplus < 0 || len(charges) == 0 {
			missing = max(0, missing-surplus)
		}
		if len(losses) == 0 {
			charges, refunds = charges.without(surplus), refunds.without(-surplus)
		}
		answered = append(answered, call)
	}
}

// checkCounters checks the counters and returns a line for the report.
func (r *run) checkCounters() string {
	var v counterVerdict
	rules := r.counterRules()
	for _, c := range r.counters {
		v.check(c, rules)
	}
	for _, text := range v.broken[:min(len(v.broken), mostExamples)] {
		r.brokenf("limit %s, %s", counterLimit().Name, text)
	}
	if least := int((r.ended - r.started).Seconds()); v.answered < least {
		r.brokenf("the counters admitted only %d takes, and a verdict needs %d", v.answered, least)
	}
	return fmt.Sprintf("Exact usage: %s. %d takes were admitted, and %d failed. %d showed a wrong usage. "+
		"Faults and refunds took %d tokens away, and failed calls or returning owners added %d.",
		keptOrBroken(len(v.broken) == 0), v.answered, v.failed, len(v.broken), v.lost, v.extra)
}
