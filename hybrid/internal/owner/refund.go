package owner

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// The tokens of a bucket refill in the order in which they were taken. A take knows when its tokens will have refilled,
// and only the others come back in a refund. But each refund lets the later takes refill sooner than they know.
// So the record keeps marks of its last refunds. Without them, tokens could come back that have refilled already.

// mark says that all tokens that were taken up to the time at have refilled at the time refilledAt.
type mark struct {
	at, refilledAt int64
	until          int64 // from then on, those takes know themselves that they have refilled
}

// maxMarks bounds the size of a record. The oldest mark goes first.
const maxMarks = 7

// refund gives back n tokens that were taken at the time at, if that is known.
// reset is how long the key needed to be full after that take. 0 means unknown.
func (k *key) refund(n, at int64, reset time.Duration) {
	var taken bucket.Taken
	later := len(k.marks) // the first mark after the take
	if at != 0 {
		if i := slices.IndexFunc(k.marks, func(m mark) bool { return m.at >= at }); i >= 0 {
			later, reset = i, min(reset, time.Duration(k.marks[i].refilledAt-at))
		}
		taken = bucket.Taken{Ago: time.Duration(max(0, k.now-at)), Reset: reset}
	}
	rule := k.terms.Rule
	before, fullAt := k.remaining(), k.after(rule.Reset(k.state, k.now))
	k.state = rule.Refund(k.state, k.now, n, taken)
	k.spent, k.changed = k.spent-(k.remaining()-before), true
	if sooner := fullAt - k.after(rule.Reset(k.state, k.now)); sooner > 0 && rule.Linear() {
		for i := later; i < len(k.marks); i++ {
			k.marks[i].refilledAt -= sooner
		}
		k.addMark(mark{k.now, fullAt - sooner, fullAt})
	}
}

// addMark notes a refund. The new mark replaces those that say no more, so many refunds in a row need only one.
func (k *key) addMark(m mark) {
	const rounding = int64(time.Microsecond)
	if len(k.marks) > 0 {
		m.until = max(m.until, k.marks[len(k.marks)-1].until)
	} else if m.refilledAt == m.at {
		return // the key is full, and no take is left
	}
	k.marks = slices.DeleteFunc(k.marks, func(old mark) bool { return old.refilledAt+rounding >= m.refilledAt })
	k.marks = append(slices.Delete(k.marks, 0, max(0, len(k.marks)+1-maxMarks)), m)
}

// keepMarks drops the marks that are no longer needed. It returns until when the others are needed.
func (k *key) keepMarks() (until int64) {
	if len(k.marks) == 0 {
		return 0
	}
	until = k.marks[len(k.marks)-1].until
	k.marks = slices.DeleteFunc(k.marks, func(m mark) bool { return m.until <= k.now })
	return until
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
