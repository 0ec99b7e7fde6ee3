package roundtrip

import (
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// budgetBurst packets cover the losses of a short disturbance.
	budgetBurst = 16
	// One packet is added in each budgetInterval, so a node that has stopped answering is still found when it returns.
	budgetInterval = 250 * time.Millisecond
	// budgetReward is what a prompt response earns for each packet of its request. It pays for the retransmissions on a
	// link that loses more than half of all exchanges.
	budgetReward = 3
	// needlessPause replaces budgetInterval while the retransmissions turn out to be needless.
	needlessPause = time.Second
	// promptWithin is how much longer than the round trip a prompt response may take.
	promptWithin = 50 * time.Millisecond
)

// Budget bounds the packets that are retransmitted to one node, like the retry budgets of Finagle and gRPC.
//
// A sender cannot tell a lost packet from one that waits in the queue of an overloaded node, where each retransmission
// makes the overload worse. Exponential backoff is not enough, because every new request starts with a short timeout.
// So only prompt responses earn retransmissions: a lossy link has many of them, and an overloaded node has few.
//
// The zero value is a full budget. A Budget is not safe for concurrent use.
type Budget struct {
	fullAt clock.Instant // when the budget will be full again
}

// Spend reports whether a message of so many packets may be retransmitted now, and deducts them if so. The budget may
// go into debt, or a message of more than budgetBurst packets would never be sent again.
func (b *Budget) Spend(packets int, now clock.Instant) bool {
	if empty := b.fullAt.Sub(now) > (budgetBurst-1)*budgetInterval; empty {
		return false
	}
	b.fullAt = max(b.fullAt, now).Add(time.Duration(packets) * budgetInterval)
	return true
}

// Responded records the response to a request of so many packets. delay is the time since the request was last sent,
// less the round trip of the network.
//
// After a retransmission, a response that looks prompt may be a slow one to an earlier attempt (Karn and Partridge,
// 1987). It earns back only what the retransmission has cost, or slow responses would pay for ever more of them.
func (b *Budget) Responded(packets int, delay time.Duration, resent bool) {
	if delay > promptWithin {
		return
	}
	if !resent {
		packets *= budgetReward
	}
	b.fullAt = max(0, b.fullAt.Add(-time.Duration(packets)*budgetInterval))
}

// Needless records a response that has come twice or too late, and reports whether the budget is used up. Then the
// packets wait in a queue and are not lost, so the next retransmission waits for needlessPause.
func (b *Budget) Needless(now clock.Instant) (overloaded bool) {
	if overloaded = b.fullAt.Sub(now) > (budgetBurst-2)*budgetInterval; overloaded {
		b.fullAt = max(b.fullAt, now.Add((budgetBurst-1)*budgetInterval+needlessPause))
	}
	return overloaded
}
