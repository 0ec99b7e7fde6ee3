package client

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// settleFor bounds all tries of a commit or a cancel. A cluster replaces a crashed owner in much less time.
const settleFor = 30 * time.Second

// Reservation holds estimated costs until they are settled with Commit or Cancel. The first Commit counts, also after
// a Cancel. It may be copied and is safe for concurrent use. The zero value holds nothing, and
// settling it does nothing.
type Reservation struct {
	c  *Client
	id string
}

// Settlement is the answer to a commit or a cancel.
type Settlement struct {
	Decisions []Decision // one for each request of the reservation; it describes the key afterwards
	Repeated  bool       // the call has changed nothing, perhaps because an earlier try of it has counted
}

// Reserve holds the cost of a request as an estimate, if the key has the tokens. The Reservation is the zero value
// unless the Decision is Allowed. The tokens come back after ttl unless the reservation is settled. ttl is rounded up
// to milliseconds, and may be at most 24 hours. A ttl of 0 means 5 minutes.
//
//	r, d, err := c.Reserve(ctx, client.Request{Limit: "tokens", Key: client.Key{user}, Cost: 400}, time.Minute)
//	if err != nil || !d.Allowed {
//		...
//	}
//	used := callTheModel(ctx)
//	_, err = r.Commit(ctx, used) // works even after ctx has ended
//
// The error is ErrUndecided while no owner of the key answers. After an error, the estimate may stay held until ttl.
func (c *Client) Reserve(ctx context.Context, r Request, ttl time.Duration) (Reservation, Decision, error) {
	reservation, all, err := c.ReserveAll(ctx, []Request{r}, ttl)
	if err != nil {
		return Reservation{}, Decision{}, err
	}
	return reservation, all.Decisions[0], nil
}

// ReserveAll is Reserve for several requests: one Reservation holds all of them, or none is held.
func (c *Client) ReserveAll(ctx context.Context, rs []Request, ttl time.Duration) (Reservation, All, error) {
	body, err := appendTakes(rs)
	if err != nil {
		return Reservation{}, All{}, err
	}
	unclosed := body[:len(body)-1]
	body = append(appendTTL(unclosed, ttl), '}')
	a, err := c.do(ctx, c.chargingCall(ctx, "/v1/reserve", body))
	if err != nil {
		return Reservation{}, All{}, err
	}
	all, err := readAll(a, rs)
	if err != nil || !all.Allowed {
		return Reservation{}, all, err
	}
	const what = "a reservation"
	var b struct{ Reservation string }
	if err := a.read(what, &b); err != nil {
		return Reservation{}, All{}, err
	}
	if b.Reservation == "" {
		return Reservation{}, All{}, unexpected(a.addr, what, nil)
	}
	return c.Reservation(b.Reservation), all, nil
}

// Reservation returns the reservation with an id, such as one that another process has made. It contacts no node.
func (c *Client) Reservation(id string) Reservation { return Reservation{c: c, id: id} }

// ID names the reservation at every node of the cluster. It is URL-safe text, and "" for the zero value.
func (r Reservation) ID() string { return r.id }

// Commit settles the reservation at the actual costs, in tokens. It needs one cost for each request, in their order.
// Unused tokens come back. A cost above the estimate counts in full, even if the key goes into debt.
//
// Commit ignores the end of ctx and Retry.Attempts, because the work is already done. It tries the nodes for up to 30
// seconds. After an error, call Commit again with the same costs. A Cancel would drop the costs that have not arrived.
//
// A commit after the ttl still counts. An hour later the error is ErrReservationExpired. The error is
// ErrUnknownReservation if the cluster does not know the id.
func (r Reservation) Commit(ctx context.Context, costs ...int64) (Settlement, error) {
	fields := []byte(`,"costs":[`)
	for i, cost := range costs {
		if i > 0 {
			fields = append(fields, ',')
		}
		fields = strconv.AppendInt(fields, cost, 10)
	}
	return r.settle(ctx, "/v1/commit", append(fields, ']'))
}

// Cancel is Commit with costs of 0.
func (r Reservation) Cancel(ctx context.Context) (Settlement, error) {
	return r.settle(ctx, "/v1/cancel", nil)
}

// settle sends a commit or a cancel. fields is the JSON that follows the id.
func (r Reservation) settle(ctx context.Context, path string, fields []byte) (Settlement, error) {
	if r.c == nil {
		return Settlement{}, nil
	}
	body := appendString([]byte(`{"reservation":`), r.id)
	body = append(append(body, fields...), '}')
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleFor)
	defer cancel()
	a, err := r.c.do(ctx, &call{method: http.MethodPost, path: path, body: body, safe: true, untilDeadline: true})
	if err != nil {
		return Settlement{}, err
	}
	return readSettlement(a)
}

// readSettlement decodes the answer to a commit or a cancel, which is one decision or a list of them.
func readSettlement(a answer) (Settlement, error) {
	const what = "a settlement"
	var b struct {
		decisionBody
		Results  []decisionBody
		Repeated bool
	}
	if err := a.read(what, &b); err != nil {
		return Settlement{}, err
	}
	if len(b.Results) == 0 {
		b.Results = []decisionBody{b.decisionBody}
	}
	s := Settlement{Repeated: b.Repeated}
	for _, result := range b.Results {
		if result.Allowed == nil {
			return Settlement{}, unexpected(a.addr, what, nil)
		}
		s.Decisions = append(s.Decisions, result.decision(result.Key))
	}
	return s, nil
}
