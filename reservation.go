package jatah

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
)

// A Reservation holds tokens for work whose cost is known only later. The owners of its keys store it, so any node can
// settle it, and only the first Commit counts. If nobody settles it, its tokens are refunded when it expires.
//
// A Reservation may be copied, and is safe for concurrent use. The zero value holds nothing.
type Reservation node.Reservation

// Settlement is the answer to a commit or a cancel.
type Settlement struct {
	// OK reports that the reservation is settled at every key. Otherwise Err is set.
	OK bool
	// Decisions has one entry for each request of the reservation. It describes the key afterwards, and is OK also if
	// the key is in debt. Decisions is nil if Err occurred before any owner was contacted.
	Decisions []Decision
	// Duplicate reports that this call changed nothing: the reservation was already committed, or the call cancels a
	// reservation that had ended. A call that was retried at a second owner may also see its own first attempt.
	Duplicate bool
	// Err is the reason why the reservation is not settled at every key.
	Err error
}

func settlementOf(s hybrid.Settlement) Settlement {
	return Settlement{OK: s.OK, Decisions: decisionsOf(s.Decisions), Duplicate: s.Duplicate, Err: s.Err}
}

// Reserve holds an estimated cost at a key and the limit's parents, or denies like [Limiter.Take]. The Reservation
// holds nothing unless the Decision is OK. It expires after ttl, which is at most 24 hours; 0 means five minutes.
//
// Prefer a high estimate. Commit refunds unused tokens, but a low estimate leaves a debt.
//
// Reserve returns when the key's owner and its backup have the reservation. It uses neither allowances nor the limit's
// Fallback. It waits out a failover, by default for about 1.5 s, and then fails with [ErrUnavailable]. An owner that
// has not responded may still hold the tokens until they expire.
//
// The other errors are those of Take. [ErrOverflow] also means that the key has too many reservations. [ErrInvalid]
// also means a ttl out of range, or a limit in mode Split.
func (l *Limiter) Reserve(ctx context.Context, key string, estimate int64, ttl time.Duration) (Reservation, Decision) {
	r, d := l.internal().Reserve(ctx, key, estimate, ttl)
	return Reservation(r), Decision(d)
}

// ReserveAll is [Limiter.Reserve] for 1 to 1000 requests. Like [Node.TakeAll], it holds all costs or none.
func (n *Node) ReserveAll(ctx context.Context, ttl time.Duration, reqs []Request) (Reservation, Result) {
	r, result := n.internal().Idempotent("", "").ReserveAll(ctx, ttl, convertAll(reqs, Request.internal))
	return Reservation(r), resultOf(result)
}

// Reservation returns the reservation with an ID, which any node of the cluster may have issued. The error is
// [ErrUnknownReservation] for a malformed ID. It contacts no owner, so only Commit and Cancel detect a forged ID.
func (n *Node) Reservation(id string) (Reservation, error) {
	r, err := n.internal().Reservation(id)
	return Reservation(r), err
}

// ID returns the text for [Node.Reservation], which is safe in a URL. It is "" for the zero value.
// The ID is not encrypted: whoever has it can read its keys, and can settle the reservation.
func (r Reservation) ID() string { return node.Reservation(r).ID() }

// Expires returns when the tokens are refunded, unless the reservation is settled first.
func (r Reservation) Expires() time.Time { return node.Reservation(r).Expires() }

// Commit settles the reservation at its actual costs, one for each request, in their order. It works even if ctx has
// ended, and waits as long as Reserve does.
//
// A cost above the estimate is charged now, and may put the key into debt. A cost below it refunds the rest, capped at
// the burst, unless the reservation's window has ended or it is older than the time in which its bucket fills. After a
// Cancel, and for an hour after the expiry, a commit still charges its whole cost, once. A request that passed only by
// dry run changes nothing, and is unknown once the dry run has ended.
//
// After [ErrUnreachable], only some keys may be settled. Call Commit again with the same costs: no key counts them
// twice. A Cancel instead would drop the cost of the keys that are still open.
//
// After [ErrUnknownLimit], nothing is settled. Call Commit again once the limit is defined, or at another node.
//
// The other errors are [ErrUnknownReservation], [ErrReservationExpired], [ErrClosed], and [ErrInvalid] for the costs.
func (r Reservation) Commit(ctx context.Context, costs ...int64) Settlement {
	return settlementOf(node.Reservation(r).Commit(ctx, costs...))
}

// Cancel is Commit with costs of 0, except that one later Commit still counts. After a successful Commit it changes
// nothing. Do not defer it: after a failed Commit, it would refund tokens that were used.
func (r Reservation) Cancel(ctx context.Context) Settlement {
	return settlementOf(node.Reservation(r).Cancel(ctx))
}
