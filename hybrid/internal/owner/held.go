package owner

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// The tokens of an open reservation are in the key's state, like those of a take. A refund of a take learns from a few
// marks what has happened since (refund.go). That is too coarse for thousands of reservations. But they are in the
// record, so each event can correct them at once:
//
//   - In a fixed window, a sliding window or a log, the held tokens stay where they were charged.
//   - In a bucket with one rate, reservation.until follows the tokens as they move up in the order of refill.
//   - The other rules go by the marks.

// keepsTimes says that a rule counts each token by the time of its take alone.
func keepsTimes(rule *bucket.Rule) bool {
	switch rule.Spec().Algorithm {
	case "fixed_window", "sliding_window", "sliding_log":
		return true
	}
	return false
}

// refillsInOrder says that a rule is a bucket with one rate, and no queue.
func refillsInOrder(rule *bucket.Rule) bool {
	return rule.Linear() && !rule.DenyAll() && !queues(rule.Spec())
}

// fullAgainAt returns when the key will be full, if nothing else happens.
func (k *key) fullAgainAt() int64 { return k.after(k.policy.Rule.Reset(k.state, k.now)) }

// giveBack refunds n tokens of a reservation, as far as they still count. The reservation is off the list by now.
func (k *key) giveBack(x reservation, n int64) {
	if n <= 0 {
		return
	}
	rule, reset := k.policy.Rule, time.Duration(x.until-x.at)
	switch {
	case refillsInOrder(rule):
		oldFullAt, refillTime := k.fullAgainAt(), k.refillTime(n)
		refilledAt := max(x.until, min(x.until+rounding, x.at+refillTime)) // a rounding error must not cost a token
		k.state = rule.Refund(k.state, k.now, n, k.takeThatRefillsAt(refilledAt, refillTime))
		k.markRefund(true, k.marksAfter(pastTake{n: n, at: x.at, reset: reset}), oldFullAt)
		k.moveUp(oldFullAt, x.until, math.MinInt64)
	case keepsTimes(rule):
		k.state = rule.Refund(k.state, k.now, n, bucket.Taken{Ago: k.age(x.at), Reset: reset})
	default:
		k.refund(n, x.at, reset)
	}
}

// moveUp follows a refund in a bucket. The reservations behind the refunded tokens refill sooner.
// Those are the ones whose until and at are not before the given times.
// Without the refund, the key would be full at the time oldFullAt.
func (k *key) moveUp(oldFullAt, until, at int64) {
	fullAt := k.fullAgainAt()
	open := k.open
	for i := range open {
		x := &open[i]
		if x.until >= until && x.at >= at {
			x.until -= oldFullAt - fullAt
		}
		x.until = min(x.until, fullAt)
	}
}

// refundUnreserved is an unnamed refund that leaves the tokens of open reservations alone.
// Otherwise their cancels would give the same tokens back again.
func (k *key) refundUnreserved(n int64) {
	switch {
	case len(k.open) == 0:
		k.refund(n, 0, 0)
	case keepsTimes(k.policy.Rule):
		open := k.lift()
		k.refund(n, 0, 0)
		k.putBack(open)
	default:
		k.refund(min(n, k.unreserved()), 0, 0)
	}
}

// trial returns a copy of the key's tokens and open reservations, to try something out. The caller must free it.
func (k *key) trial() *key {
	c := k.owner.newKey(k.now)
	c.policy = k.policy
	c.state = bucket.State{Updated: k.state.Updated, Data: append(c.state.Data, k.state.Data...)}
	c.open = append(c.open, k.open...)
	for _, m := range k.marks {
		m.used = slices.Clone(m.used)
		c.marks = append(c.marks, m)
	}
	return c
}

// reserved returns the tokens that would come back if all open reservations were cancelled now.
func (k *key) reserved() int64 {
	if len(k.open) == 0 {
		return 0
	}
	c := k.trial()
	defer c.free()
	c.lift()
	return c.remaining() - k.remaining()
}

// unreserved returns the used tokens that no reservation holds.
func (k *key) unreserved() int64 { return k.policy.Rule.Limit() - k.remaining() - k.reserved() }

// lift takes all open reservations off the list, and their tokens out of the state. putBack undoes that.
func (k *key) lift() []reservation {
	if len(k.open) == 0 {
		return nil
	}
	defer k.keepOutOfVector(k.spent)
	open := k.open
	k.open = nil
	// The last tokens go first, so that no others move.
	slices.SortStableFunc(open, func(a, b reservation) int {
		return cmp.Or(cmp.Compare(b.at, a.at), cmp.Compare(b.until, a.until))
	})
	rule := k.policy.Rule
	exact := keepsTimes(rule)
	for i, x := range open {
		before := rule.Tokens(k.state, k.now)
		k.giveBack(x, x.held)
		if !exact { // putBack charges what has come back, and never less
			back := math.Ceil(rule.Tokens(k.state, k.now) - before)
			open[i].held = min(x.held, int64(back))
		}
	}
	slices.Reverse(open)
	return open
}

// putBack lists and charges the reservations that lift has returned, for this key or for another of the same rule.
func (k *key) putBack(open []reservation) {
	if len(open) == 0 {
		return
	}
	rule := k.policy.Rule
	exact := keepsTimes(rule)
	var held bucket.State
	for _, x := range open {
		if exact {
			held = rule.Charge(held, x.at, x.held)
		} else {
			k.state = rule.Charge(k.state, k.now, x.held)
			x.at, x.until = k.now, k.fullAgainAt()
		}
		k.open = append(k.open, x)
		k.keptUntil = max(k.keptUntil, x.end+keptAfterEnd)
	}
	slices.SortStableFunc(k.open, func(a, b reservation) int { return cmp.Compare(a.end, b.end) })
	k.state = rule.Add(k.state, held, k.now, math.MaxInt64)
}

// dropHeld notes that the tokens of all open reservations have come back. The reservations can still be settled.
func (k *key) dropHeld() {
	for i := range k.open {
		k.open[i].held = 0
	}
}

// convertHeld corrects the open reservations for a conversion. k is still under the old rule, and state is the result
// under the rule to.
func (k *key) convertHeld(to *bucket.Rule, state bucket.State) {
	from, at := k.policy.Rule, state.Updated
	lost := max(0, slices.Max(from.Used(k.state, at))-slices.Max(to.Used(state, at))) // a lower limit may cut the use
	switch {
	case refillsInOrder(from) && refillsInOrder(to):
		for i := range k.open {
			x := &k.open[i]
			ahead := time.Duration(x.until-at).Seconds()*from.PerSecond() - float64(lost) // tokens, with its own
			x.until = at + int64(min(math.Ceil(max(0, ahead)/to.PerSecond()*1e9), math.MaxInt64/2))
		}
	case isBucket(from) && isBucket(to) && !refillsInOrder(from) && !refillsInOrder(to): // the marks tell
	case !isBucket(from) && sameWindows(from, to): // no token has moved
	default:
		k.recount(at, lost)
		bothLogs := from.Spec().Algorithm == "sliding_log" && to.Spec().Algorithm == "sliding_log"
		until := at + int64(min(to.Reset(state, at), math.MaxInt64/2))
		for i := range k.open {
			k.open[i].until = until
			if !bothLogs { // the new rule counts the tokens as used just now
				k.open[i].at = at
			}
		}
	}
}

// recount lowers what each open reservation holds to what counts under all rates at the time at.
// Together they lose so many tokens more.
func (k *key) recount(at, lost int64) {
	c := k.trial()
	defer c.free()
	c.now = at
	rule := k.policy.Rule
	for i := range k.open {
		x := c.open[0]
		c.open = c.open[1:]
		before := rule.Used(c.state, at)
		c.giveBack(x, x.held)
		for rate, used := range rule.Used(c.state, at) {
			x.held = min(x.held, before[rate]-used)
		}
		cut := min(x.held, lost)
		lost -= cut
		k.open[i].held = x.held - cut
	}
}

// sameWindows says that two rules differ only in their amounts.
func sameWindows(a, b *bucket.Rule) bool {
	withoutAmounts := func(rule *bucket.Rule) bucket.Spec {
		s := rule.Spec()
		s.Burst = 0
		for i := range s.Rates {
			s.Rates[i].Count = 0
		}
		return s
	}
	return reflect.DeepEqual(withoutAmounts(a), withoutAmounts(b))
}
