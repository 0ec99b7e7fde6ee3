package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/internal/envelope"
)

// afterEffects is how long after an event a call may still fail, or a failed call may still count.
const afterEffects = 2 * tryTimeout

// portRules are the promises of docs/reference/redis.md for the events of one run.
type portRules struct {
	troubles []span // all events, and all stalls of the machine
	losses   []loss
}

// loss is an event that may take the owner of the counters away without a handoff.
type loss struct {
	span
	copied time.Duration // the backup has all changes that were answered before this time
	empty  bool          // the backup may be lost too
}

func (r *run) portRules() (p portRules) {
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
	p.troubles = slices.Clone(stalls)
	for _, e := range events {
		p.troubles = append(p.troubles, span{e.from, e.to})
		savedAll := slices.ContainsFunc(r.steps, func(d done) bool {
			return d.Number == e.step && d.Kind == Blackout && d.Orderly
		})
		if !e.losesOwner() || savedAll {
			continue
		}
		l := loss{span: span{e.from, e.to}, empty: e.losesBackups()}
		lost := max(e.from, e.lost().from)
		l.copied = lost - envelope.ReplicationLag
		for _, stall := range stalls { // a stalled owner copies nothing
			if stall.meets(l.copied, lost) {
				l.copied = min(l.copied, stall.from-envelope.ReplicationLag)
			}
		}
		p.losses = append(p.losses, l)
	}
	return p
}

// lossesIn returns the losses that meet an interval.
func (p portRules) lossesIn(from, to time.Duration) []loss {
	return slices.DeleteFunc(slices.Clone(p.losses), func(l loss) bool { return !l.meets(from, to) })
}

// troubleEnd returns the end of the trouble that a call has met, or false.
func (p portRules) troubleEnd(call span) (end time.Duration, met bool) {
	end = call.to
	for _, t := range p.troubles {
		if t.meets(call.from-afterEffects, call.to) {
			end = max(end, t.to)
			met = true
		}
	}
	return end, met
}

// keptValue returns the least value that a counter has after the losses. answered are its earlier replies.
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
	lost, extra      int64 // increments
	broken           []string
}

func (v *counterVerdict) brokenf(c *counter, call increment, format string, a ...any) {
	v.broken = append(v.broken, fmt.Sprintf("key %s at %.3f s: ", c.key, call.from.Seconds())+fmt.Sprintf(format, a...))
}

// check follows the replies of a counter. Without a loss, each reply is the last one plus 1, plus failed calls.
func (v *counterVerdict) check(c *counter, p portRules) {
	answered := []increment{{}} // the counter begins at 0
	var doubts []time.Duration  // for each increment that failed calls may still make: until when
	var highest int64
	for _, call := range c.calls {
		if call.err != nil {
			doubts = append(doubts, v.checkFailure(c, call, p)...)
			continue
		}
		v.answered++
		last := answered[len(answered)-1]
		doubts = slices.DeleteFunc(doubts, func(until time.Duration) bool { return until < last.from })
		least := last.value + 1
		most := least + int64(len(doubts))
		losses := p.lossesIn(last.from, call.to)
		if len(losses) > 0 {
			least = keptValue(answered, losses) + 1
			most = highest + 2 + int64(len(doubts)) // the call may count twice, and a lost owner may come back
		}
		if call.value < least || call.value > most {
			v.brokenf(c, call, "%d follows %d, and %d to %d are promised", call.value, last.value, least, most)
		}
		if len(losses) == 0 && call.gap != last.gap {
			v.brokenf(c, call, "a transaction was not atomic: two keys differ by %d, and did by %d", call.gap, last.gap)
		}
		surplus := call.value - last.value - 1
		v.lost += max(0, -surplus)
		v.extra += max(0, surplus)
		if len(losses) == 0 && surplus > 0 {
			doubts = doubts[min(int(surplus), len(doubts)):]
		}
		highest = max(highest, call.value)
		answered = append(answered, call)
	}
}

// checkFailure checks that a failed call has a reason. It returns one deadline for each time that the call may count.
func (v *counterVerdict) checkFailure(c *counter, call increment, p portRules) []time.Duration {
	v.failed++
	end, inTrouble := p.troubleEnd(call.span)
	ofBusyMachine := errors.Is(call.err, os.ErrDeadlineExceeded)
	if !inTrouble && !ofBusyMachine {
		v.brokenf(c, call, "an error without a fault: %v", call.err)
	}
	if redis.HasErrorPrefix(call.err, "TRYAGAIN") {
		return nil
	}
	return []time.Duration{end + afterEffects, end + afterEffects}
}

// checkCounters checks the Redis port and returns a line for the report.
func (r *run) checkCounters() string {
	var v counterVerdict
	rules := r.portRules()
	for _, c := range r.counters {
		v.check(c, rules)
	}
	for _, text := range v.broken[:min(len(v.broken), mostExamples)] {
		r.brokenf("the Redis port, %s", text)
	}
	if least := int((r.ended - r.started).Seconds()); v.answered < least {
		r.brokenf("the Redis port answered only %d calls, and a verdict needs %d", v.answered, least)
	}
	return fmt.Sprintf("The Redis port: %d calls were answered, and %d failed. %d broke a promise. "+
		"Faults took %d increments away, and failed or repeated calls added %d.",
		v.answered, v.failed, len(v.broken), v.lost, v.extra)
}
