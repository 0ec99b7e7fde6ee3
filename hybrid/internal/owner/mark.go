package owner

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// mark says that all tokens that were taken up to the time at have refilled at the time refilledAt.
// The top of refund.go tells why refunds need marks. The fields show which event has left a mark:
//
//	a named refund in a bucket      stretch is 0
//	an unnamed refund in a bucket   stretch is 1
//	an unnamed refund in a window   used is set
//	a change of the rate            stretch is the old rate divided by the new one
//	a reset, under any algorithm    refilledAt is before at
type mark struct {
	at, refilledAt int64
	until          int64 // the mark can go then, because those takes know themselves that they have refilled

	// stretch is how many times longer a token needs to refill after the mark.
	// 0 is like 1, but also says that the tokens of all other takes are still in the bucket.
	stretch float64

	// used has the tokens that stayed used in a window, rate by rate. The earlier takes together get no more back.
	used []int64
}

// maxMarks bounds the size of a record.
const maxMarks = 7

// rounding is the error of times that are computed from tokens.
const rounding = int64(time.Microsecond)

// isReset says that all tokens have come back at once.
func (m mark) isReset() bool { return m.refilledAt < m.at }

// touchesAll says that the event may have changed the tokens of any earlier take.
func (m mark) touchesAll() bool { return m.stretch != 0 || m.isReset() }

// changesRate says that tokens refill at another speed after the mark.
func (m mark) changesRate() bool { return m.stretch != 0 && m.stretch != 1 }

// stretched returns when tokens refill that were expected at the time t before the mark.
func (m mark) stretched(t int64) int64 {
	if !m.changesRate() || t <= m.at {
		return t
	}
	return m.at + int64(min(float64(t-m.at)*m.stretch, math.MaxInt64/2))
}

// stretchedByAll is stretched for several marks, one after the other.
func stretchedByAll(marks []mark, t int64) int64 {
	for _, m := range marks {
		t = m.stretched(t)
	}
	return t
}

// endsAtFirstRate says that the rate after the marks is the rate before them.
func endsAtFirstRate(marks []mark) bool {
	product := 1.0
	for _, m := range marks {
		product *= cmp.Or(m.stretch, 1)
	}
	return math.Abs(product-1) < 1e-9
}

// isBucket says that the tokens of a rule refill one after the other.
func isBucket(rule *bucket.Rule) bool { return rule.Linear() || rule.Interval() > 0 }

// markReset notes that all tokens have come back now, although the takes expect that only at the time expected.
func (k *key) markReset(expected int64) {
	k.addMark(resetMark(k.now, expected))
}

// resetMark returns a mark for which isReset is true. It concerns the takes before the time at.
// A take of the same instant counts as a later one.
func resetMark(at, until int64) mark { return mark{at: at - 1, refilledAt: at - 2, until: until} }

// markConversion notes that the state has just changed from one rule to another.
// The takes expect that the key is full at the time expected.
func (k *key) markConversion(from, to *bucket.Rule, expected int64) {
	at := k.state.Updated
	fullAt := at + int64(min(to.Reset(k.state, at), math.MaxInt64/2))
	m := mark{at: at, refilledAt: fullAt, until: max(expected, fullAt), stretch: from.PerSecond() / to.PerSecond()}
	bothRefill := isBucket(from) && isBucket(to) && !from.DenyAll() && !to.DenyAll()
	switch {
	case !isBucket(from) && !isBucket(to): // windows and logs know the age of their tokens
	case bothRefill && fullAt > at:
		for i := range k.marks {
			k.marks[i].refilledAt = m.stretched(k.marks[i].refilledAt)
			k.marks[i].until = max(k.marks[i].until, fullAt)
		}
		k.addMark(m)
	default: // no earlier take can tell what has become of its tokens
		k.addMark(resetMark(at, m.until))
	}
}

// addMark notes an event. The new mark replaces the last ones if they are no stricter than itself.
// So many refunds in a row need only one mark, and a reset replaces all marks.
func (k *key) addMark(m mark) {
	for len(k.marks) > 0 {
		last := k.marks[len(k.marks)-1]
		m.until = max(m.until, last.until)
		lastIsStricter := last.refilledAt+rounding < m.refilledAt
		keepsLast := lastIsStricter || last.changesRate() || m.changesRate()
		if keepsLast && !m.isReset() {
			break
		}
		m.stretch = max(m.stretch, last.stretch)
		k.marks = k.marks[:len(k.marks)-1]
	}
	if m.isReset() {
		m.stretch = 0
	}
	k.marks = append(k.marks, m)
	if len(k.marks) > maxMarks {
		k.joinMarks()
	}
}

// joinMarks makes one of the two neighbours that differ least. Some takes then get too little back, and none too much.
func (k *key) joinMarks() {
	best := 0
	for i := range len(k.marks) - 1 {
		if k.joinCost(i) < k.joinCost(best) {
			best = i
		}
	}
	first, second := k.marks[best], &k.marks[best+1]
	second.refilledAt = max(second.at, min(first.refilledAt, second.refilledAt))
	if first.changesRate() {
		second.refilledAt = second.at
	}
	if first.touchesAll() && !second.touchesAll() {
		second.stretch = 1
	}
	k.marks = slices.Delete(k.marks, best, best+1)
}

// joinCost rates what later refunds lose if mark i is joined with the next one. It is the refill time between the two.
func (k *key) joinCost(i int) int64 {
	first, second := k.marks[i], k.marks[i+1]
	touchesAll := first.touchesAll() || second.touchesAll()
	stillRefills := second.refilledAt > k.now
	if touchesAll && stillRefills { // such a pair is the last choice
		return math.MaxInt64
	}
	return max(k.now, second.refilledAt) - max(k.now, first.refilledAt)
}

// markWindowRefund notes what an unnamed refund has left in a window that ends at the time until.
func (k *key) markWindowRefund(until int64) {
	m := mark{at: k.now, refilledAt: k.now, until: until, used: k.policy.Rule.Used(k.state, k.now)}
	for len(k.marks) > 0 {
		last := k.marks[len(k.marks)-1]
		m.until = max(m.until, last.until)
		if last.used == nil || last.caps(m.used) { // the last mark says something that the new one does not
			break
		}
		k.marks = k.marks[:len(k.marks)-1]
	}
	k.marks = append(k.marks, m)
	if len(k.marks) > maxMarks { // join the second mark with the third, because the first may be a reset
		k.marks[1].capToUsed(k.marks[2].used)
		k.marks = slices.Delete(k.marks, 1, 2)
	}
}

// caps says that capToUsed would lower some of the tokens.
func (m mark) caps(tokens []int64) bool {
	capped := slices.Clone(tokens)
	m.capToUsed(capped)
	return !slices.Equal(capped, tokens)
}

// capToUsed lowers the tokens of each rate to m.used, in place.
func (m mark) capToUsed(tokens []int64) {
	for i := range tokens {
		if len(m.used) == len(tokens) {
			tokens[i] = min(tokens[i], m.used[i])
		} else if len(m.used) > 0 { // the rates have changed
			tokens[i] = min(tokens[i], slices.Min(m.used))
		}
	}
}

// keepMarks drops the marks that are no longer needed. It says whether any are left.
func (k *key) keepMarks() bool {
	if len(k.marks) > 0 {
		k.marks = slices.DeleteFunc(k.marks, func(m mark) bool { return m.until <= k.now })
	}
	return len(k.marks) > 0
}

// evictedMarks stands in for the marks of full keys that have given their room to new keys.
// A key without a record is full, as after a reset. So each new record of the partition begins with the mark of a
// reset, for as long as an evicted mark would have lasted.
type evictedMarks struct {
	evicting atomic.Bool
	until    []int64 // by partition, under its lock
}

// Evict drops the records of full keys, also those with marks. See replica.Store.Evict. Calls must not overlap.
func (o *Owner) Evict(now int64, most int) (evicted int, due int64) {
	o.evictedMarks.evicting.Store(true)
	defer o.evictedMarks.evicting.Store(false)
	return o.Store.Evict(now, most)
}

// handOverMarks says whether evictedMarks stands in for the marks of a full key, so that its record can go.
// During Evict, it first extends evictedMarks to cover them.
func (k *key) handOverMarks() bool {
	evicted := &k.owner.evictedMarks
	until := k.marks[len(k.marks)-1].until
	_, partition := k.owner.cfg.Place(k.record.Table, k.record.Key)
	if evicted.evicting.Load() {
		evicted.until[partition] = max(evicted.until[partition], until)
	}
	return until <= evicted.until[partition]
}

// restoreMarks gives a new record the mark that evictedMarks stands for.
func (k *key) restoreMarks(partition int) {
	if until := k.owner.evictedMarks.until[partition]; until > k.now && !k.policy.Permits {
		k.markReset(until)
	}
}
