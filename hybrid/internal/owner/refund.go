package owner

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// A refund must not give back tokens that have refilled already, or the key would exceed its limit.
//
// The tokens of a bucket refill in the order in which they were taken. The answer to a take says when the key will be
// full, and so when the tokens of that take will have refilled. The refund brings this time along.
// But other events can make the time wrong. Here is a bucket that refills one token a second:
//
//	0 s  A takes 4.      A's tokens refill from 0 s to 4 s.
//	1 s  B takes 3.      B's tokens refill from 4 s to 7 s.
//	2 s  A is refunded.  Now B's tokens refill from 1 s to 4 s, but B still expects 7 s.
//	3 s  C takes 5.
//	3 s  B is refunded.  By B's own times, all 3 tokens would come back. In truth 2 have refilled, and 1 is due.
//
// So the refund of A leaves a mark in the record: "all that was taken up to 2 s has refilled at 4 s".
// A reset and a change of the rate leave marks too (mark.go). A refund has three steps:
//
//  1. marksAfter finds the marks that are later than the take.
//  2. correctTake corrects the times of the take by these marks. The rule then gives back what still counts.
//  3. markRefund leaves a mark for the refunds that follow.
//
// A refund is named if it says which take it undoes. An unnamed refund gives back the newest tokens, whoever took them.
// It skips the corrections. In a window or a log, no token moves in time. There, the mark of an unnamed refund records
// how many tokens stayed used, and the earlier takes together get no more back.
//
// Where the marks leave a doubt, the take gets too little back, and never too much.

// pastTake is a take as its refund describes it.
type pastTake struct {
	n     int64         // tokens
	at    int64         // when they were taken
	reset time.Duration // how long the key needed to be full after the take; 0: unknown
}

// refund gives back n tokens. at and reset are as in pastTake. With at 0, the refund is unnamed.
func (k *key) refund(n, at int64, reset time.Duration) {
	named := at != 0
	var taken bucket.Taken
	var later []mark
	if named {
		take := pastTake{n: n, at: at, reset: reset}
		later = k.marksAfter(take)
		var counts bool
		taken, counts = k.correctTake(take, later)
		if !counts {
			return
		}
	}
	rule := k.policy.Rule
	before := k.remaining()
	oldFullAt := k.after(rule.Reset(k.state, k.now))
	if len(later) > 0 && !isBucket(rule) {
		k.refundWindow(n, taken, later)
	} else {
		k.state = rule.Refund(k.state, k.now, n, taken)
	}
	k.spent -= k.remaining() - before
	k.changed = true
	k.markRefund(named, later, oldFullAt)
	if len(k.open) > 0 && refillsInOrder(rule) {
		if !named { // it has taken the newest tokens, so nothing is behind them
			at = math.MaxInt64
		}
		k.moveUp(oldFullAt, math.MinInt64, at)
	}
}

// marksAfter returns the marks of what has happened since a take. The result is a part of k.marks, not a copy.
func (k *key) marksAfter(take pastTake) []mark {
	first := len(k.marks)
	for first > 0 && k.comesAfter(k.marks[first-1:], take) {
		first--
	}
	return k.marks[first:]
}

// comesAfter says that the first of some marks is later than a take. The other marks are known to be later.
func (k *key) comesAfter(marks []mark, take pastTake) bool {
	m, following := marks[0], marks[1:]
	if m.at != take.at {
		return m.at > take.at
	}
	// Both have the same time. In doubt the mark counts as later, because the take then gets less back.
	inWindow := m.used != nil // a window does not show the order
	instantIsOver := take.at < k.now
	switch {
	case inWindow:
		return true
	case instantIsOver && !m.touchesAll():
		return true
	case m.changesRate() && slices.ContainsFunc(following, mark.changesRate):
		// A refund comes under the plan of its take, so the take had the rate that the key has now.
		return endsAtFirstRate(marks)
	}
	// The take came first if its tokens began to refill before the marked ones had refilled.
	refillEnds := stretchedByAll(following, take.at+int64(min(take.reset, math.MaxInt64/2)))
	refillBegins := max(take.at, refillEnds-k.refillTime(take.n))
	margin := k.refillTime(1) / 2
	return refillBegins+margin < m.refilledAt
}

// correctTake describes a take as the rule must see it after the later marks.
// counts is false if no token may come back.
func (k *key) correctTake(take pastTake, later []mark) (taken bucket.Taken, counts bool) {
	if slices.ContainsFunc(later, mark.isReset) {
		return taken, false
	}
	if !isBucket(k.policy.Rule) {
		return bucket.Taken{Ago: k.age(take.at), Reset: take.reset}, true
	}
	return k.correctBucketTake(take, later)
}

// correctBucketTake is correctTake for a bucket that has had no reset since the take.
// It works out when the tokens of the take have really refilled.
func (k *key) correctBucketTake(take pastTake, later []mark) (taken bucket.Taken, counts bool) {
	// Begin with the time that the take was told. A change of the rate moves that time.
	refillTime := k.refillTime(take.n)
	expectedAfter := cmp.Or(int64(take.reset), refillTime)
	expectedAt := take.at + min(expectedAfter, math.MaxInt64/2)
	refilledAt := stretchedByAll(later, expectedAt)

	// The rule knows only its present rate. It cannot see that the tokens have refilled under a faster one.
	refilledBeforeLastChange := refilledAt < k.state.Updated
	if refilledBeforeLastChange && !queues(k.policy.Rule.Spec()) {
		return taken, false
	}

	// Each later mark includes the take, so the earliest of their times counts.
	for _, m := range later {
		refilledAt = min(refilledAt, m.refilledAt)
	}
	if slices.ContainsFunc(later, mark.touchesAll) {
		refilledAt = max(refilledAt, refilledAlone(take.at, refillTime, later))
		return k.takeThatRefillsAt(refilledAt, refillTime), true
	}
	taken.Ago = k.age(take.at)
	if take.reset != 0 { // an unknown reset stays unknown
		taken.Reset = time.Duration(refilledAt - take.at)
	}
	return taken, true
}

// takeThatRefillsAt describes a take as if it was made when its tokens began to refill.
//
// The rule gives back at least what a bucket with only this take would lack. After an unnamed refund or a change of
// the rate, that may be too much. So the real time of the take cannot be used.
func (k *key) takeThatRefillsAt(refilledAt, refillTime int64) bucket.Taken {
	takenAt := min(refilledAt-refillTime, k.now)
	if !k.policy.Rule.Linear() { // the marks know only the slowest rate, so the take must be too old for the others
		takenAt = min(takenAt, k.now-refillTime)
	}
	return bucket.Taken{Ago: k.age(takenAt), Reset: time.Duration(refilledAt - takenAt)}
}

// refilledAlone returns the earliest time at which the tokens of a take could have refilled without any other take.
func refilledAlone(takenAt, refillTime int64, later []mark) int64 {
	refilledAt := takenAt + refillTime
	for _, m := range later {
		if m.changesRate() { // refillTime is by the present rate, and says nothing of the former one
			refilledAt = takenAt
		} else if m.touchesAll() {
			refilledAt = min(refilledAt, m.refilledAt)
		}
	}
	return refilledAt
}

// refundWindow gives back the tokens of a take in a window, as far as the later marks say that they are still used.
// It then takes these tokens out of the marks, so that no other take gets them too.
func (k *key) refundWindow(n int64, taken bucket.Taken, later []mark) {
	rule := k.policy.Rule
	usedBefore := rule.Used(k.state, k.now)
	tokens := slices.Repeat([]int64{n}, len(usedBefore)) // one number for each rate
	for _, m := range later {
		m.capToUsed(tokens)
	}
	k.state = rule.RefundEach(k.state, k.now, tokens, taken)
	usedAfter := rule.Used(k.state, k.now)
	for _, m := range later {
		for i := range min(len(m.used), len(usedAfter)) {
			refunded := usedBefore[i] - usedAfter[i]
			m.used[i] = max(0, m.used[i]-refunded)
		}
	}
}

// markRefund leaves the mark of a refund that has just been made, if later refunds need one. later are the marks since
// the take of a named refund. Without the refund, the key would be full at the time oldFullAt.
func (k *key) markRefund(named bool, later []mark, oldFullAt int64) {
	rule := k.policy.Rule
	fullAt := k.after(rule.Reset(k.state, k.now))
	sooner := oldFullAt - fullAt
	isFull := fullAt == k.now
	m := mark{at: k.now, refilledAt: fullAt, until: oldFullAt}
	switch {
	case !named && !isFull && !isBucket(rule):
		k.markWindowRefund(oldFullAt)
	case sooner <= 0: // no other take is affected
	case isFull && !named:
		k.markReset(oldFullAt)
	case isFull && len(k.marks) == 0: // all other takes know that they have refilled
	case !isBucket(rule): // no token moves in a window
	case queues(rule.Spec()): // a queue takes back only its last places, so no other take moves
	case !named:
		m.stretch = 1
		k.addMark(m)
	default:
		for i := range later { // these marks include the take, so their tokens refill sooner too
			later[i].refilledAt = max(later[i].at, later[i].refilledAt-sooner)
		}
		k.addMark(m)
	}
}

// refillTime returns how long n tokens of a bucket need to refill, in ns.
func (k *key) refillTime(n int64) int64 {
	return k.after(k.policy.Rule.ResetAfter(0, k.now, n)) - k.now
}

// age returns how long ago a time was. It is 0 for a time in the future.
func (k *key) age(at int64) time.Duration { return time.Duration(max(0, k.now-at)) }
