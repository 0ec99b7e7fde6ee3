package owner

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// The tokens of a bucket refill in the order in which they were taken. A take knows when its tokens will have refilled,
// and only the others come back in a refund. But each refund lets the later takes refill sooner than they know.
// So the record keeps marks of its last refunds. Without them, tokens could come back that have refilled already.
// A reset gives all tokens back, so it leaves a mark too, under every algorithm.

// mark says that all tokens that were taken up to the time at have refilled at the time refilledAt.
type mark struct {
	at, refilledAt int64
	until          int64 // from then on, those takes know themselves that they have refilled
}

// isReset says that a reset has given all tokens back, or a refund that names no take.
func (m mark) isReset() bool { return m.refilledAt < m.at }

// maxMarks bounds the size of a record. The oldest mark goes first.
const maxMarks = 7

// refund gives back n tokens that were taken at the time at, if that is known.
// reset is how long the key needed to be full after that take. 0 means unknown.
func (k *key) refund(n, at int64, reset time.Duration) {
	var taken bucket.Taken
	later := len(k.marks) // the first mark after the take
	if at != 0 {
		if i := slices.IndexFunc(k.marks, func(m mark) bool { return m.at >= at }); i >= 0 {
			if slices.ContainsFunc(k.marks[i:], mark.isReset) {
				return
			}
			later, reset = i, min(reset, time.Duration(k.marks[i].refilledAt-at))
		}
		taken = bucket.Taken{Ago: time.Duration(max(0, k.now-at)), Reset: reset}
	}
	rule := k.terms.Rule
	before, fullAt := k.remaining(), k.after(rule.Reset(k.state, k.now))
	k.state = rule.Refund(k.state, k.now, n, taken)
	k.spent, k.changed = k.spent-(k.remaining()-before), true
	sooner := fullAt - k.after(rule.Reset(k.state, k.now))
	isFull := fullAt-sooner == k.now
	switch {
	case sooner <= 0:
	case isFull && at == 0:
		k.markReset(fullAt)
	case isFull && len(k.marks) == 0: // all other takes know that they have refilled
	case rule.Linear() && !queues(rule.Spec()): // a queue takes back only its last places, so no other take moves
		for i := later; i < len(k.marks); i++ {
			k.marks[i].refilledAt = max(k.marks[i].at, k.marks[i].refilledAt-sooner)
		}
		k.addMark(mark{k.now, fullAt - sooner, fullAt})
	}
}

// reset makes the key full. Its use may still be in the file of a node that starts later, so the record notes the time.
func (k *key) reset() {
	if wait := k.terms.Rule.Reset(k.state, k.now); wait > 0 {
		k.markReset(k.after(wait))
	}
	k.state.Data = k.state.Data[:0]
	k.resetAt, k.changed = k.now, true
	k.surplus = surplus{}
	k.awaitFiles()
}

// awaitFiles keeps the record for as long as the use in a state file may count.
func (k *key) awaitFiles() {
	if k.owner.saves && !k.owner.budget.Tight() {
		k.record.Expires = max(k.record.Expires, k.after(k.terms.Rule.Memory()))
	}
}

// surplus is the tokens of refunds that found no use to undo. That use may be in the file of a node that starts later.
type surplus struct {
	tokens int64
	since  int64 // the time of the first of these refunds
}

// refundUnnamed is refund for n tokens of no certain take. It keeps the surplus.
func (k *key) refundUnnamed(n int64, reset time.Duration) {
	rule := k.terms.Rule
	extra := min(n, rule.Limit()) - max(0, rule.Limit()-k.remaining())
	k.refund(n, 0, reset)
	if extra <= 0 || !k.owner.saves {
		return
	}
	if k.surplus.tokens == 0 || time.Duration(k.now-k.surplus.since) > rule.Memory() {
		k.surplus = surplus{since: k.now}
	}
	k.surplus.tokens += min(extra, rule.Limit()-k.surplus.tokens)
	k.awaitFiles()
}

// passSurplus refunds up to most tokens of k's surplus to a record from before those refunds. It returns how many.
func (k *key) passSurplus(to *key, updated, most int64) int64 {
	n := min(k.surplus.tokens, most)
	if n <= 0 || k.terms.Permits || k.surplus.since <= updated {
		return 0
	}
	before := to.remaining()
	to.refund(n, 0, 0)
	given := to.remaining() - before
	k.surplus.tokens -= given
	return given
}

// markReset notes that all tokens have come back now, although the takes expect that only at the time expected.
// A take of the same instant counts as a later one.
func (k *key) markReset(expected int64) { k.addMark(mark{k.now - 1, k.now - 2, expected}) }

// addMark notes a refund. The new mark replaces those that say no more, so many refunds in a row need only one.
func (k *key) addMark(m mark) {
	const rounding = int64(time.Microsecond)
	if len(k.marks) > 0 {
		m.until = max(m.until, k.marks[len(k.marks)-1].until)
	}
	k.marks = slices.DeleteFunc(k.marks, func(old mark) bool { return old.refilledAt+rounding >= m.refilledAt })
	k.marks = append(slices.Delete(k.marks, 0, max(0, len(k.marks)+1-maxMarks)), m)
}

// keepMarks drops the marks that are no longer needed. It says whether any are left.
func (k *key) keepMarks() bool {
	if len(k.marks) > 0 {
		k.marks = slices.DeleteFunc(k.marks, func(m mark) bool { return m.until <= k.now })
	}
	return len(k.marks) > 0
}

// LongestPause is the longest time for which a waiting request believes a refusal before it asks again.
const LongestPause = time.Second

// refusals says until when other nodes may repeat a refusal, by the highest bits of the key's hash.
// Keys share the slots, so a refund may notify the nodes without need.
type refusals [16]int64

// trackRefusals notes the refusal of another node, and tells a refund of it.
func (o *Owner) trackRefusals(now int64, r *Request, d *Decision) {
	if o.refusals == nil {
		return
	}
	until := &o.refusals[r.Partition][r.Hash>>60]
	switch {
	case d.Status == Refused && r.From != o.cfg.Node.Process():
		*until = max(*until, now+int64(min(d.Wait, LongestPause))+2*o.cfg.Tick)
	case d.Status == OK && r.Op == Refund:
		d.Wait = time.Duration(max(0, *until-now))
	}
}
