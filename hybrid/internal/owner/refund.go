package owner

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// A take that is refunded late may have refilled in part. Marks (mark.go) record what has happened to the key since.

// refund gives back n tokens that were taken at the time at. With at 0, the refund names no take: it is unnamed.
// reset is how long the key needed to be full after that take. 0 means unknown.
func (k *key) refund(n, at int64, reset time.Duration) {
	var taken bucket.Taken
	var later []mark
	if at != 0 {
		later = k.marksAfter(n, at, reset)
		var counts bool
		taken, counts = k.followMarks(later, n, at, reset)
		if !counts {
			return
		}
	}
	rule := k.policy.Rule
	before := k.remaining()
	fullAt := k.after(rule.Reset(k.state, k.now))
	if len(later) > 0 && !isBucket(rule) {
		k.refundWindow(n, taken, later)
	} else {
		k.state = rule.Refund(k.state, k.now, n, taken)
	}
	k.spent -= k.remaining() - before
	k.changed = true
	k.markRefund(at != 0, later, fullAt)
}

// markRefund leaves the mark of a refund that has just been made, if later refunds need one. named says that the take
// was known, and later are the marks since that take. Without the refund, the key would be full at the time fullAt.
func (k *key) markRefund(named bool, later []mark, fullAt int64) {
	rule := k.policy.Rule
	sooner := fullAt - k.after(rule.Reset(k.state, k.now))
	isFull := fullAt-sooner == k.now
	m := mark{at: k.now, refilledAt: fullAt - sooner, until: fullAt}
	switch {
	case !named && !isFull && !isBucket(rule):
		k.markWindowRefund(fullAt)
	case sooner <= 0: // no other take is affected
	case isFull && !named:
		k.markReset(fullAt)
	case isFull && len(k.marks) == 0: // all other takes know that they have refilled
	case !isBucket(rule) || queues(rule.Spec()): // a queue takes back only its last places, so no other take moves
	case !named:
		m.stretch = 1
		k.addMark(m)
	default:
		for i := range later {
			later[i].refilledAt = max(later[i].at, later[i].refilledAt-sooner)
		}
		k.addMark(m)
	}
}

// refundWindow gives back the tokens of a take that later refunds have left in a window.
func (k *key) refundWindow(n int64, taken bucket.Taken, later []mark) {
	rule := k.policy.Rule
	before := rule.Used(k.state, k.now)
	tokens := slices.Repeat([]int64{n}, len(before))
	for _, m := range later {
		m.bound(tokens)
	}
	k.state = rule.RefundEach(k.state, k.now, tokens, taken)
	after := rule.Used(k.state, k.now)
	for _, m := range later {
		for i := range min(len(m.used), len(after)) {
			m.used[i] = max(0, m.used[i]-(before[i]-after[i]))
		}
	}
}

// refillTime returns how long n tokens of a bucket need to refill, in ns.
func (k *key) refillTime(n int64) int64 {
	return k.after(k.policy.Rule.ResetAfter(0, k.now, n)) - k.now
}

// marksAfter returns the marks of what has happened since a take.
func (k *key) marksAfter(n, at int64, reset time.Duration) []mark {
	first := len(k.marks)
	for first > 0 && k.comesAfter(k.marks[first-1:], n, at, reset) {
		first--
	}
	return k.marks[first:]
}

// comesAfter says that the first of some marks is later than a take. Within one instant, only the tokens show that.
func (k *key) comesAfter(marks []mark, n, at int64, reset time.Duration) bool {
	m := marks[0]
	if m.at != at {
		return m.at > at
	}
	if m.used != nil { // a window does not show the order, and in doubt the take gets less back
		return true
	}
	if !m.touchesAll() && at < k.now { // in doubt, the take gets less back
		return true
	}
	if m.changesRate() && slices.ContainsFunc(marks[1:], mark.changesRate) {
		return endsAtFirstRate(marks) // a refund comes under the plan of its take
	}
	// The take came first if its tokens began to refill before the marked ones had refilled.
	// Half a token is the margin.
	ends := stretchedByAll(marks[1:], at+int64(min(reset, math.MaxInt64/2)))
	begins := ends - k.refillTime(n)
	return max(at, begins)+k.refillTime(1)/2 < m.refilledAt
}

// followMarks describes a take as the rule must see it after the later marks.
// counts is false if no token may come back.
func (k *key) followMarks(later []mark, n, at int64, reset time.Duration) (taken bucket.Taken, counts bool) {
	rule := k.policy.Rule
	if slices.ContainsFunc(later, mark.isReset) {
		return taken, false
	}
	if !isBucket(rule) {
		return bucket.Taken{Ago: time.Duration(max(0, k.now-at)), Reset: reset}, true
	}
	own := k.refillTime(n)
	expected := at + min(cmp.Or(int64(reset), own), math.MaxInt64/2) // when the take thought its tokens would refill
	refilledAt := stretchedByAll(later, expected)
	if refilledAt < k.state.Updated && !queues(rule.Spec()) { // the key may have been full under a faster rule
		return taken, false
	}
	alone := at + own // when the tokens would have refilled without any other take
	for _, m := range later {
		refilledAt = min(refilledAt, m.refilledAt)
		if m.changesRate() {
			alone = at
		} else if m.touchesAll() {
			alone = min(alone, m.refilledAt)
		}
	}
	if slices.ContainsFunc(later, mark.touchesAll) {
		// The rule gives back at least what a bucket with only this take would lack. That may be too much now.
		// So the take counts from the time at which its tokens begin to refill.
		refilledAt = max(refilledAt, alone)
		at = min(refilledAt-own, k.now)
		if !rule.Linear() { // the marks know only the slowest bucket, so the take must be too old for the others
			at = min(at, k.now-own)
		}
	} else if reset == 0 {
		refilledAt = at
	}
	return bucket.Taken{Ago: time.Duration(max(0, k.now-at)), Reset: time.Duration(refilledAt - at)}, true
}

// reset makes the key full. Its use may still be in the file of a node that starts later, so the record notes the time.
func (k *key) reset() {
	if wait := k.policy.Rule.Reset(k.state, k.now); wait > 0 {
		k.markReset(k.after(wait))
	}
	k.state.Data = k.state.Data[:0]
	k.resetAt = k.now
	k.changed = true
	k.surplus = surplus{}
	k.awaitFiles()
}

// awaitFiles keeps the record for as long as the use in a state file may count.
func (k *key) awaitFiles() {
	if k.owner.saves && !k.owner.budget.Tight() {
		k.record.Expires = max(k.record.Expires, k.after(k.policy.Rule.Memory()))
	}
}

// surplus is the tokens of refunds that found no use to undo. That use may be in the file of a node that starts later.
type surplus struct {
	tokens int64
	since  int64 // the time of the first of these refunds
}

// refundUnnamed refunds n tokens without naming their take. It keeps the surplus.
func (k *key) refundUnnamed(n int64, reset time.Duration) {
	rule := k.policy.Rule
	extra := min(n, rule.Limit()) - max(0, rule.Limit()-k.remaining())
	k.refund(n, 0, reset)
	if extra <= 0 || !k.owner.saves {
		return
	}
	outdated := time.Duration(k.now-k.surplus.since) > rule.Memory()
	if k.surplus.tokens == 0 || outdated {
		k.surplus = surplus{since: k.now}
	}
	k.surplus.tokens += min(extra, rule.Limit()-k.surplus.tokens)
	k.awaitFiles()
}

// passSurplus refunds up to most tokens of k's surplus to a record from before those refunds. It returns how many.
func (k *key) passSurplus(to *key, updated, most int64) int64 {
	n := min(k.surplus.tokens, most)
	if n <= 0 || k.policy.Permits || k.surplus.since <= updated {
		return 0
	}
	before := to.remaining()
	to.refund(n, 0, 0)
	given := to.remaining() - before
	k.surplus.tokens -= given
	return given
}

// LongestPause is the longest time for which a waiting request believes a refusal before it asks again.
const LongestPause = time.Second

// refusals says until when other nodes may repeat a refusal, by the highest bits of the key's hash.
// Keys share the slots, so a refund may notify the nodes without need.
type refusals [16]int64

// trackRefusals notes that another node was refused. The answer to a refund then says how long that refusal may last.
func (o *Owner) trackRefusals(now int64, r *Request, d *Decision) {
	if o.refusals == nil {
		return
	}
	until := &o.refusals[r.Partition][r.Hash>>60] // four bits for 16 slots
	switch {
	case d.Status == Refused && r.From != o.cfg.Node.Process():
		*until = max(*until, now+int64(min(d.Wait, LongestPause))+2*o.cfg.Tick)
	case d.Status == OK && r.Op == Refund:
		d.Wait = time.Duration(max(0, *until-now))
	}
}
