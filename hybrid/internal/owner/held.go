package owner

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// The tokens of an open reservation are in the key's state, like those of a take, and return like any other refund.

// giveBack refunds n tokens of a reservation.
func (k *key) refundReservation(x reservation, n int64) {
	if n > 0 {
		k.refund(n, taken(k.now, x.at, time.Duration(x.until-x.at)))
	}
}

// trial returns a copy of the key's tokens and open reservations, to try something out. The caller must free it.
func (k *key) scratchCopy() *key {
	c := k.owner.newKey(k.now)
	c.policy = k.policy
	c.state = bucket.State{Updated: k.state.Updated, Data: append(c.state.Data, k.state.Data...)}
	c.open = append(c.open, k.open...)
	return c
}

// reserved returns the tokens that would come back if all open reservations were cancelled now.
func (k *key) reserved() int64 {
	if len(k.open) == 0 {
		return 0
	}
	c := k.scratchCopy()
	defer c.free()
	c.detachOpen()
	return c.remaining() - k.remaining()
}

// unreserved returns the used tokens that no reservation holds.
func (k *key) unreserved() int64 { return k.policy.Rule.Limit() - k.remaining() - k.reserved() }

// lift takes all open reservations off the list, and their tokens out of the state. It returns them, oldest first.
func (k *key) detachOpen() []reservation {
	defer k.keepOutOfVector(k.spent)
	open := k.open
	k.open = nil
	slices.SortStableFunc(open, func(a, b reservation) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.until, b.until))
	})
	for _, x := range slices.Backward(open) { // a queue takes back only its last places
		k.refundReservation(x, x.estimate)
	}
	return open
}

// putBack lists the reservations that lift has returned, and charges each as of its own time.
func (k *key) attachOpen(open []reservation) {
	if len(open) == 0 {
		return
	}
	rule := k.policy.Rule
	var held bucket.State
	for _, x := range open {
		held = rule.Charge(held, x.at, x.estimate)
		k.insert(x)
	}
	k.state = rule.Add(k.state, held, k.now, math.MaxInt64)
}
