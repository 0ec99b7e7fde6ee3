package jatah

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
)

const (
	// DefaultReservationTTL is the life of a reservation whose caller names none.
	DefaultReservationTTL = 5 * time.Minute
	// MaxReservationTTL is the longest life of a reservation.
	MaxReservationTTL = hybrid.MaxReservationTTL
)

// Reservation holds tokens for work whose cost is known only later. The owners of its keys keep it, so any node can
// settle it, and only the first Commit counts. If nobody settles it, its tokens come back after its ttl.
//
// A Reservation may be copied, and is safe for concurrent use. The zero value holds nothing.
type Reservation struct {
	node *Node
	id   *hybrid.ReservationID
}

// Settlement is the answer of [Reservation.Commit] and [Reservation.Cancel]. [hybrid.Settlement] describes the fields:
//
//	Decisions []Decision // one for each request: its key afterwards
//	Repeated  bool       // the reservation had ended, and this call has changed nothing
//	Err       error      // why the reservation is not settled
type Settlement = hybrid.Settlement

// Reserve holds an estimated cost, in tokens, at a key and its parents. It denies like [Limiter.Take]. The Reservation
// holds nothing unless the Decision is OK. A ttl of 0 means DefaultReservationTTL.
//
// Prefer a high estimate. Commit gives unused tokens back, but a low estimate leaves a debt.
//
// Reserve returns when the key's owner and its backup have the reservation. It uses neither credit nor the limit's
// Fallback. It waits for a new owner, by default for about 1.5 s, and then fails with ErrUndecided. An owner that has
// not answered may still hold the tokens until the ttl is over.
//
// The other errors are those of Take. ErrOverflow also means that the key has too many reservations. ErrInvalid also
// means a ttl out of range, or a limit in mode Split.
func (l *Limiter) Reserve(ctx context.Context, key string, estimate int64, ttl time.Duration) (Reservation, Decision) {
	r, result := l.node.Reserve(ctx, ttl, []Request{{Limiter: l, Key: key, Cost: estimate}})
	return r, result.Decisions[0]
}

// Reserve is [Limiter.Reserve] for several limits or keys. Like [Node.TakeAll], it holds all costs or none.
// The list has 1 to 1000 requests.
func (n *Node) Reserve(ctx context.Context, ttl time.Duration, reqs []Request) (Reservation, Result) {
	return Idempotent{node: n}.Reserve(ctx, ttl, reqs)
}

// Reserve is [Node.Reserve]. A retry gets the same Reservation while that holds its tokens, also with another ttl.
// After a Cancel or the ttl, a retry is decided anew. After a Commit, it fails with ErrKeyReused.
func (once Idempotent) Reserve(ctx context.Context, ttl time.Duration, reqs []Request) (Reservation, Result) {
	n := once.node
	if err := checkReservation(ttl, len(reqs)); err != nil {
		return Reservation{}, Result{Err: err, Decisions: slices.Repeat([]Decision{{Err: err}}, len(reqs))}
	}
	takes, rejected := n.takesOf(reqs)
	if rejected.Err != nil {
		return Reservation{}, rejected
	}
	once.mark("reserve", takes)
	id, d := n.parts.Engine.Reserve(ctx, takes, cmp.Or(ttl, DefaultReservationTTL))
	if id == nil {
		return Reservation{}, resultOf(d)
	}
	return Reservation{node: n, id: id}, resultOf(d)
}

func checkReservation(ttl time.Duration, requests int) error {
	if ttl < 0 || ttl > MaxReservationTTL {
		return fmt.Errorf("%w: %v; a reservation lives for at most %v", errs.ErrTTL, ttl, MaxReservationTTL)
	}
	if requests == 0 || requests > hybrid.MaxReservedTakes {
		return fmt.Errorf("%w: a reservation has 1 to %d requests, not %d", ErrInvalid, hybrid.MaxReservedTakes, requests)
	}
	return nil
}

// Reservation returns the reservation of an id, which any node of the cluster may have made. It asks no owner.
// The error is ErrUnknownReservation for a damaged id. Only Commit and Cancel find out that an id is forged.
func (n *Node) Reservation(id string) (Reservation, error) {
	parsed, err := hybrid.ParseReservationID(id)
	if err != nil {
		return Reservation{}, err
	}
	return Reservation{node: n, id: parsed}, nil
}

// ID returns the text for [Node.Reservation], which is safe in a URL. It is "" for the zero value.
// The id is not encrypted: whoever has it can read its keys, and can settle the reservation.
func (r Reservation) ID() string {
	if r.id == nil {
		return ""
	}
	return r.id.String()
}

// Expires returns when the tokens come back, unless the reservation is settled before.
func (r Reservation) Expires() time.Time {
	if r.id == nil {
		return time.Time{}
	}
	return time.Unix(0, r.id.Ends)
}

// Requests returns what was reserved, without the parents. Each Cost is an estimate.
func (r Reservation) Requests() (reqs []Request) {
	if r.id == nil {
		return nil
	}
	for _, take := range r.id.Takes {
		reqs = append(reqs, Request{Limit: take.Limit, Key: take.Key, Cost: take.Cost, Plan: take.Quota.Plan,
			Amounts: hybrid.RequestedQuota(take.Quota)})
	}
	return reqs
}

// Commit settles the reservation at its actual costs, in tokens: one for each request, in their order. It works even
// if ctx has ended, and waits as long as Reserve does.
//
// A cost above the estimate is charged now, and may put the key into debt. A cost below it returns the rest as
// [Limiter.Settle] does. After a Cancel, and for an hour after the ttl, a commit still charges its whole cost, once.
// A request that passed only by dry run changes nothing. It is unknown once the dry run has ended.
//
// After ErrUnreachable some keys may be settled, and others not. Call Commit again with the same costs: no key counts
// them twice. A Cancel instead would drop the cost of the keys that are still open.
//
// The other errors are ErrUnknownReservation, ErrReservationExpired, ErrClosed, and ErrInvalid for wrong costs.
func (r Reservation) Commit(ctx context.Context, costs ...int64) Settlement {
	if r.id == nil {
		return Settlement{Err: fmt.Errorf("%w: nothing was reserved", ErrUnknownReservation)}
	}
	if len(costs) != len(r.id.Takes) {
		return Settlement{Err: fmt.Errorf("%w: got %d, want %d", errs.ErrCosts, len(costs), len(r.id.Takes))}
	}
	if least := slices.Min(costs); least < 0 {
		return Settlement{Err: fmt.Errorf("%w: %d", errs.ErrNegativeCost, least)}
	}
	limits := make([]*hybrid.Limit, len(costs))
	for i, req := range r.Requests() {
		l, err := r.node.reservedLimit(&req)
		if err != nil {
			return Settlement{Err: err}
		}
		limits[i] = l
	}
	return r.node.parts.Engine.Settle(context.WithoutCancel(ctx), r.id, limits, costs)
}

// Cancel is Commit with costs of 0, which leaves room for one later Commit. After a Commit that has succeeded it
// changes nothing, so you can defer it.
func (r Reservation) Cancel(ctx context.Context) Settlement {
	return r.Commit(ctx, make([]int64, len(r.Requests()))...)
}

// reservedLimit finds the limit of a reserved request. It needs no room for a definition or for amounts.
// If the plan is gone, or the amounts no longer fit, the limit's own amounts stand in.
func (n *Node) reservedLimit(r *Request) (*hybrid.Limit, error) {
	limiter, err := n.Preview(r.Limit)
	if err != nil {
		return nil, fmt.Errorf("%w: this node has no limit %.80q", ErrUnknownReservation, r.Limit)
	}
	if plan, err := limiter.Plan(r.Plan); err == nil {
		limiter = plan
	}
	if with, err := limiter.PreviewWith(r.Amounts); err == nil {
		limiter = with
	}
	return limiter.limit, nil
}
