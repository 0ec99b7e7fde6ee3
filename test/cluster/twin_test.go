package clustertest

import (
	"math"
	"slices"
	"time"
)

// This file is the twin of one rate of one key: a bucket or a fixed window, written as plainly as possible.
// It shares no code with the limiter.
//
// The twin keeps the history of the key, and reads all of it for each question. It gives two answers, the least and the
// most that the key may have used. They differ only after a call that took time, or after a take from escrow.

// amounts are the numbers of a bucket or a window. A queue of n places is a bucket of n+1 tokens.
type amounts struct {
	plan  string
	rate  float64 // tokens in a second
	burst float64
	queue bool

	window time.Duration // 0: a bucket
	ahead  time.Duration // of UTC, in the zone of the window
}

// windowEnd returns the end of the window that a time lies in. A bubble begins at midnight in UTC.
func (a amounts) windowEnd(t time.Duration) time.Duration { return t - (t+a.ahead)%a.window + a.window }

// timeFor returns the seconds until so many used tokens have come back.
func (a amounts) timeFor(tokens float64, now time.Duration) float64 {
	if a.window > 0 {
		return (a.windowEnd(now) - now).Seconds()
	}
	return tokens / a.rate
}

// wait returns the seconds until a key that has used so much can pay the cost.
func (a amounts) wait(used, cost float64, now time.Duration) float64 {
	switch lacks := used + cost - a.burst; {
	case cost > a.burst || a.burst == 0:
		return math.Inf(1)
	case lacks <= tolerance:
		return 0
	default:
		return a.timeFor(lacks, now)
	}
}

// delay returns the seconds that a request waits in the queue of a key that had used so much.
func (a amounts) delay(used, cost float64) float64 {
	if !a.queue || cost == 0 {
		return 0
	}
	return max(0, used+cost-1) / a.rate
}

// span is the time of one call. The call takes effect at some moment in it.
type span struct{ begin, end time.Duration }

type verb int

const (
	spends verb = iota // a take or a charge; with 0 tokens only a change of plan
	refunds
	resets
)

// entry is one call in the history of a key.
type entry struct {
	span
	amounts // the key has them from now on
	verb    verb
	tokens  float64
	take    *entry        // refunds: the take that is corrected, if the caller names one
	late    time.Duration // spends: the tokens may begin to refill that much later
	drained float64       // spends: the time in seconds at which a queue is empty, if nobody else joins it
}

// history is all that has happened to a key.
type history []*entry

// leastUsed is the generous reading. Each call counts from its beginning.
// Whatever passes beyond this reading is above the limit.
func (h history) leastUsed(now time.Duration) (used float64) {
	for i, e := range h {
		switch e.verb {
		case spends:
			used += e.tokens
		case refunds:
			used -= e.refundable(used, e.begin)
		case resets:
			used = 0
		}
		until := now
		if i+1 < len(h) {
			until = h[i+1].begin
		}
		if e.window > 0 {
			if e.windowEnd(e.begin) <= until {
				used = 0
			}
			continue
		}
		if i > 0 { // a faster plan may last until the call ends
			used -= max(0, h[i-1].rate-e.rate) * (min(e.end, until) - e.begin).Seconds()
		}
		used = max(0, used-e.rate*(until-e.begin).Seconds())
	}
	return used
}

// mostUsed is the strict reading. Whatever is refused within this reading is refused within the limit.
func (h history) mostUsed(now time.Duration) float64 { return h.lots(now).sum() }

// lots returns the tokens that have not refilled, the oldest first. Each call counts from its end. Tokens refill in the
// order in which they were taken.
func (h history) lots(now time.Duration) (all lots) {
	for i, e := range h {
		switch e.verb {
		case spends:
			all = append(all, lot{e, e.tokens})
		case refunds:
			all.dropNewest(e.refundable(all.sum(), e.end))
		case resets:
			all = nil
		}
		switch isLast := i+1 == len(h); {
		case e.window > 0 && isLast:
			all.expire(e.amounts, e.end, now)
		case e.window > 0:
			all.expire(e.amounts, e.end, h[i+1].end)
		case isLast:
			all.refill(e.rate, e.end, now)
		default: // a slower plan may begin when its call begins
			next := h[i+1]
			all.refill(e.rate, e.end, next.begin)
			all.refill(min(e.rate, next.rate), max(e.end, next.begin), next.end)
		}
		all = slices.DeleteFunc(all, func(l lot) bool { return l.tokens == 0 })
	}
	return all
}

// refundable returns what a refund gives back to a key that has used so much: its tokens in full, capped at the burst.
// A queue takes back only its last places, and a debt, which is nobody's place.
func (e *entry) refundable(used float64, now time.Duration) float64 {
	switch {
	case e.take != nil && e.tooOld(e.take.begin, now):
		return 0
	case e.queue && !e.hasLastPlaces(used, now):
		return min(e.tokens, max(0, used-e.burst))
	}
	return min(e.tokens, used)
}

// tooOld says that the window of a take has ended, or that the bucket could have filled since.
func (a amounts) tooOld(taken, now time.Duration) bool {
	if a.window > 0 {
		return a.windowEnd(taken) <= now
	}
	return a.rate*(now-taken).Seconds() >= a.burst
}

// hasLastPlaces says that nobody waits behind the tokens of a refund.
func (e *entry) hasLastPlaces(used float64, now time.Duration) bool {
	if e.take == nil {
		return used <= e.tokens+tolerance
	}
	behind := used - (e.take.drained-now.Seconds())*e.rate
	return behind <= 0.5 // a later take has added at least a whole token
}

// lot is what has not refilled of one take.
type lot struct {
	take   *entry
	tokens float64
}

type lots []lot

func (all lots) sum() (tokens float64) {
	for _, l := range all {
		tokens += l.tokens
	}
	return tokens
}

// drop takes up to n tokens out of the lot, and returns the rest of n.
func (l *lot) drop(n float64) float64 {
	dropped := min(n, l.tokens)
	l.tokens -= dropped
	return n - dropped
}

// refill lets time pass.
func (all lots) refill(rate float64, from, until time.Duration) {
	now := from.Seconds()
	for i, l := range all {
		now = max(now, (l.take.end + l.take.late).Seconds())
		if now >= until.Seconds() || rate == 0 {
			return
		}
		all[i].drop(rate * (until.Seconds() - now))
		now += l.tokens / rate
	}
}

// expire lets time pass for a window. Only granted credit may count in the next window.
func (all lots) expire(a amounts, from, until time.Duration) {
	for i, l := range all {
		counted := from
		if l.take.rate >= 1 {
			counted = max(from, l.take.end+l.take.late)
		}
		if a.windowEnd(counted) <= until {
			all[i].tokens = 0
		}
	}
}

func (all lots) dropNewest(n float64) {
	for i := range slices.Backward(all) {
		n = all[i].drop(n)
	}
}

func (h history) latest() *entry { return h[len(h)-1] }

// usedBeforeChangesOfPlan returns the most that the key had used just before a change of its plan, since the time t.
func (h history) usedBeforeChangesOfPlan(t time.Duration) (used float64) {
	for i := 1; i < len(h); i++ {
		if h[i].end >= t && h[i].plan != h[i-1].plan {
			used = max(used, h[:i].mostUsed(max(t, h[i-1].end)))
		}
	}
	return used
}
