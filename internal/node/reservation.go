package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
)

// The lifetime and the size of a reservation.
const (
	DefaultReservationTTL = 5 * time.Minute // for a ttl of 0
	MaxReservationTTL     = hybrid.MaxReservationTTL
	MaxReservedTakes      = hybrid.MaxReservedTakes
)

// Reservation implements jatah.Reservation, where its methods are documented. The zero value holds nothing.
type Reservation struct {
	engine *hybrid.Engine
	id     *hybrid.ReservationID
}

// Reserve holds an estimated cost at a key and its parents.
func (l *Limiter) Reserve(ctx context.Context, key string, estimate int64,
	ttl time.Duration) (Reservation, Decision) {
	once := Idempotent{engine: l.Handle().Engine()}
	r, result := once.ReserveAll(ctx, ttl, []Request{{Limiter: l, Key: key, Cost: estimate}})
	return r, result.Decisions[0]
}

// ReserveAll holds the costs of all requests, or of none. A retry gets the same Reservation while that holds its
// tokens, even with another ttl. After a Cancel or the ttl, a retry is decided anew. After a Commit, it fails with
// ErrKeyReused.
func (once Idempotent) ReserveAll(ctx context.Context, ttl time.Duration, reqs []Request) (Reservation, Result) {
	if err := checkReservation(ttl, len(reqs)); err != nil {
		return Reservation{}, Result{Err: err, Decisions: slices.Repeat([]Decision{{Err: err}}, len(reqs))}
	}
	takes, rejected := takesOf(reqs)
	if rejected.Err != nil {
		return Reservation{}, rejected
	}
	once.mark("reserve", takes)
	id, d := once.engine.Reserve(ctx, takes, cmp.Or(ttl, DefaultReservationTTL))
	return Reservation{engine: once.engine, id: id}, resultOf(d)
}

func checkReservation(ttl time.Duration, requests int) error {
	if ttl < 0 || ttl > MaxReservationTTL {
		return fmt.Errorf("%w: %v; a reservation lives for at most %v", hybrid.ErrTTL, ttl, MaxReservationTTL)
	}
	if requests == 0 || requests > MaxReservedTakes {
		return fmt.Errorf("%w: a reservation has 1 to %d requests, not %d",
			hybrid.ErrInvalid, MaxReservedTakes, requests)
	}
	return nil
}

// Reservation parses the ID of a reservation.
func (n *Node) Reservation(id string) (Reservation, error) {
	parsed, err := hybrid.ParseReservationID(id)
	return Reservation{engine: n.core.Engine, id: parsed}, err
}

// ID returns the text for [Node.Reservation].
func (r Reservation) ID() string {
	if r.id == nil {
		return ""
	}
	return r.id.String()
}

// Expires returns when the tokens are refunded, unless the reservation is settled first.
func (r Reservation) Expires() time.Time {
	if r.id == nil {
		return time.Time{}
	}
	return time.Unix(0, r.id.Ends)
}

// Reserved is one request of a reservation. Its Limiter is nil if this node does not have the limit.
type Reserved struct {
	Limit string
	Request
}

// Requests returns what was reserved, without the parents. It adds nothing to the cache of inline limits and quotas.
func (r Reservation) Requests() (reqs []Reserved) {
	if r.id == nil {
		return nil
	}
	for _, take := range r.id.Takes {
		limiter := r.limiter(take.Limit, take.Quota)
		reqs = append(reqs, Reserved{take.Limit, Request{Limiter: limiter, Key: take.Key, Cost: take.Cost}})
	}
	return reqs
}

// limiter finds the Limiter of a reserved take, or returns nil. A plan that was removed, or a quota that no longer
// fits, must not lose a commit, so the default quota takes its place.
func (r Reservation) limiter(limit string, quota hybrid.Quota) *Limiter {
	handle, ok := r.engine.Lookup(limit)
	l := (*Limiter)(handle)
	if !ok || hybrid.IsReserved(limit) {
		var err error
		if l, err = previewInline(r.engine, limit); err != nil {
			return nil
		}
	}
	if plan, err := l.Plan(quota.Plan); err == nil {
		l = plan
	}
	if with, err := l.PreviewWith(hybrid.RequestedQuota(quota)); err == nil {
		l = with
	}
	return l
}

// Commit settles the reservation at its actual costs, one for each request.
func (r Reservation) Commit(ctx context.Context, costs ...int64) hybrid.Settlement {
	if r.id == nil {
		return hybrid.Settlement{Err: fmt.Errorf("%w: nothing was reserved", hybrid.ErrUnknownReservation)}
	}
	if len(costs) != len(r.id.Takes) {
		return hybrid.Settlement{Err: fmt.Errorf("%w: got %d, want %d", nodeerr.ErrCosts, len(costs), len(r.id.Takes))}
	}
	if least := slices.Min(costs); least < 0 {
		return hybrid.Settlement{Err: fmt.Errorf("%w: %d", hybrid.ErrNegativeCost, least)}
	}
	limits := make([]*hybrid.Limiter, len(costs))
	for i, req := range r.Requests() {
		if req.Limiter == nil {
			err := fmt.Errorf("%w: %.80q", nodeerr.ErrUnknownLimit, req.Limit)
			return hybrid.Settlement{Err: err}
		}
		limits[i] = req.Limiter.Handle()
	}
	return r.engine.Settle(context.WithoutCancel(ctx), r.id, limits, costs)
}

// Cancel is Commit with costs of 0.
func (r Reservation) Cancel(ctx context.Context) hybrid.Settlement {
	if r.id == nil {
		return r.Commit(ctx)
	}
	return r.Commit(ctx, make([]int64, len(r.id.Takes))...)
}
