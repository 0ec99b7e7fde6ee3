package client

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// A Reservation holds tokens for work whose cost is known only later. Only its first Commit counts, even after a
// Cancel. It may be copied, and is safe for concurrent use. The zero value holds nothing.
type Reservation struct {
	c  *Client
	id string
}

// A Settlement is the outcome of [Reservation.Commit] or [Reservation.Cancel].
type Settlement struct {
	// OK reports whether the reservation is settled at all of its keys.
	OK bool
	// Err is the reason why it is not.
	Err error
	// Duplicate reports that the call changed nothing, perhaps because an earlier attempt had succeeded.
	Duplicate bool
	// Decisions has one entry for each request of the reservation, which describes the key afterwards.
	Decisions []Decision
}

// Reserve holds an estimated cost if the key has the tokens. They return to the key after ttl unless the reservation
// is settled. The ttl is at most 24 hours; 0 means 5 minutes. The Reservation holds nothing unless the Decision is OK.
//
//	r, d := tokens.Reserve(ctx, client.Key{user}, 400, time.Minute)
//	if !d.OK {
//		...
//	}
//	used := callTheModel(ctx)
//	s := r.Commit(ctx, used)
//
// Err is ErrUnavailable while the key's owner is unresponsive. After an error, the tokens may stay held for ttl.
func (l *Limiter) Reserve(ctx context.Context, key Key, estimate int64, ttl time.Duration) (Reservation, Decision) {
	r, result := l.c.ReserveAll(ctx, ttl, []Request{{l, key, estimate}})
	return r, result.Decisions[0]
}

// ReserveAll is like [Limiter.Reserve] for several requests: one Reservation holds all of them, or none is held.
func (c *Client) ReserveAll(ctx context.Context, ttl time.Duration, reqs []Request) (Reservation, Result) {
	resp, err := c.do(ctx, c.chargingCall(ctx, "/v1/reserve", joinTakes(encodeTakes(reqs)).ttl(ttl)))
	if err != nil {
		return Reservation{}, failedResult(reqs, err)
	}
	result := resp.result(reqs)
	if !result.OK {
		return Reservation{}, result
	}
	var body struct{ Reservation string }
	if resp.decode("a reservation", &body) != nil || body.Reservation == "" {
		return Reservation{}, failedResult(reqs, resp.unexpected("a reservation"))
	}
	return c.Reservation(body.Reservation), result
}

// Reservation returns the reservation with the given ID, which another process may have made. It contacts no node.
func (c *Client) Reservation(id string) Reservation { return Reservation{c: c, id: id} }

// ID identifies the reservation at every node of the cluster. It is safe in a URL, and "" for the zero value.
func (r Reservation) ID() string { return r.id }

// Commit settles the reservation at its actual costs, one for each request, in order. Unused tokens are refunded, and
// a cost above the estimate is charged in full, even if that puts the key into debt.
//
// Because the work is already done, Commit ignores the end of ctx and Retry.Attempts, and retries for ten times
// Config.Timeout. After an error, call it again with the same costs: a Cancel would drop those that have not arrived.
//
// A commit counts until an hour after the ttl, and then fails with ErrReservationExpired. Err is ErrUnknownReservation
// if the cluster does not know the ID.
func (r Reservation) Commit(ctx context.Context, costs ...int64) Settlement {
	return r.settle(ctx, "/v1/commit", map[string]any{"reservation": r.id, "costs": append([]int64{}, costs...)})
}

// Cancel is like Commit with costs of 0. After a successful Commit it changes nothing, so it can be deferred.
func (r Reservation) Cancel(ctx context.Context) Settlement {
	return r.settle(ctx, "/v1/cancel", map[string]any{"reservation": r.id})
}

func (r Reservation) settle(ctx context.Context, path string, body any) Settlement {
	if r.c == nil {
		return Settlement{Err: fmt.Errorf("%w: nothing was reserved", ErrUnknownReservation)}
	}
	k := &call{method: http.MethodPost, path: path, body: encode(body), idempotent: true, untilDeadline: true}
	resp, err := r.c.do(context.WithoutCancel(ctx), r.c.withTimeout(settleFactor*r.c.timeout, k))
	if err != nil {
		return Settlement{Err: err}
	}
	var settled struct {
		Results   []Decision
		Duplicate bool
	}
	err = resp.decode("a settlement", &settled)
	if err == nil && len(settled.Results) == 0 { // the response for a single request is its decision
		settled.Results = make([]Decision, 1)
		err = resp.decode("a settlement", &settled.Results[0])
	}
	if err != nil {
		return Settlement{Err: err}
	}
	return Settlement{OK: true, Duplicate: settled.Duplicate, Decisions: settled.Results}
}
