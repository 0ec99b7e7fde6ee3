package client

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

// Permit is one place in a concurrency limit. It is held until Release or until it expires. Release of a nil Permit
// does nothing. It is safe for concurrent use.
type Permit struct {
	c        *Client
	limit    string
	key      Key
	id       string
	expires  atomic.Int64 // UnixNano
	released atomic.Bool
}

// Acquire takes a permit if the key has a free one in the cluster. It does not wait. The permit expires after ttl, in
// whole milliseconds, unless it is renewed. A ttl of 0 means the limit's ttl. The Permit is nil unless the Decision is
// Allowed.
//
//	p, d, err := uploads.Acquire(ctx, client.Key{user}, 0)
//	if err != nil || !d.Allowed {
//		...
//	}
//	defer p.Release(ctx) // works even after ctx has ended
//
// After ErrUncertain, a lost permit may stay held until it expires. To name a plan, use [Limiter.Plan].
func (c *Client) Acquire(ctx context.Context, limit string, key Key, ttl time.Duration) (*Permit, Decision, error) {
	return c.acquire(ctx, Request{Limit: limit, Key: key}, ttl)
}

func (c *Client) acquire(ctx context.Context, r Request, ttl time.Duration) (*Permit, Decision, error) {
	// Read the clock before sending, so that the expiry is never too late.
	sent := time.Now()
	a, err := c.do(ctx, &call{
		method: http.MethodPost, path: "/v1/acquire", body: permitBody(&r, "", ttl), denies: true,
	})
	if err != nil {
		return nil, Decision{}, err
	}
	b, err := readDecision(a)
	if err != nil {
		return nil, Decision{}, err
	}
	d := b.decision(r.Key)
	if !d.Allowed {
		return nil, d, nil
	}
	if b.Permit == "" {
		return nil, Decision{}, unexpected(a.addr, "a permit", nil)
	}
	p := &Permit{c: c, limit: r.Limit, key: r.Key, id: b.Permit}
	p.expires.Store(sent.Add(wait(&b.ExpiresInMS)).UnixNano())
	return p, d, nil
}

// permitBody builds the body of a permit call.
func permitBody(r *Request, id string, ttl time.Duration) []byte {
	b := appendAmounts(appendLimitKey(nil, r.Limit, r.Key), r)
	if id != "" {
		b = append(b, `,"permit":`...)
		b = appendString(b, id)
	}
	return append(appendTTL(b, ttl), '}')
}

// appendTTL writes the field ttl_ms, rounded up, unless ttl is 0. The node rejects a negative ttl.
func appendTTL(b []byte, ttl time.Duration) []byte {
	if ttl == 0 {
		return b
	}
	ms := ttl / time.Millisecond
	if ttl%time.Millisecond > 0 {
		ms++
	}
	b = append(b, `,"ttl_ms":`...)
	return strconv.AppendInt(b, int64(ms), 10)
}

// ID names the permit at every node of the cluster.
func (p *Permit) ID() string { return p.id }

// Expires returns the earliest time, by the local clock, at which the permit expires unless it is renewed.
func (p *Permit) Expires() time.Time { return time.Unix(0, p.expires.Load()) }

// Renew extends the permit to ttl from now. A ttl of 0 means the limit's ttl. It returns the guaranteed lifetime, which
// is shorter if the key's owner does not answer. The error is ErrUnknownPermit if the permit is no longer held.
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) (time.Duration, error) {
	sent := time.Now()
	left, err := p.c.Renew(ctx, p.limit, p.key, p.id, ttl)
	if err == nil {
		p.expires.Store(sent.Add(left).UnixNano())
	}
	return left, err
}

// Release gives the permit back, even if ctx has ended. The error is ErrUnknownPermit if the permit had expired. You
// may call Release again after an error.
func (p *Permit) Release(ctx context.Context) error {
	if p == nil {
		return nil
	}
	if already := p.released.Swap(true); already {
		return nil
	}
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
	}
	err := p.c.Release(ctx, p.limit, p.key, p.id)
	if err != nil && !errors.Is(err, ErrUnknownPermit) {
		p.released.Store(false)
	}
	return err
}

// Renew is Permit.Renew for a permit of which only the id is known.
func (c *Client) Renew(
	ctx context.Context, limit string, key Key, id string, ttl time.Duration,
) (time.Duration, error) {
	a, err := c.do(ctx, &call{
		method: http.MethodPost, path: "/v1/acquire", safe: true,
		body: permitBody(&Request{Limit: limit, Key: key}, id, ttl),
	})
	if err != nil {
		return 0, err
	}
	var b struct {
		ExpiresInMS int64 `json:"expires_in_ms"`
	}
	err = a.read("a permit", &b)
	return wait(&b.ExpiresInMS), err
}

// Release gives back a permit by its id, through any node. The error is ErrUnknownPermit if the permit is not held,
// unless an earlier try of this call may have released it.
func (c *Client) Release(ctx context.Context, limit string, key Key, id string) error {
	_, err := c.do(ctx, &call{
		method: http.MethodPost, path: "/v1/release", safe: true,
		body:    permitBody(&Request{Limit: limit, Key: key}, id, 0),
		already: ErrUnknownPermit,
	})
	return err
}
