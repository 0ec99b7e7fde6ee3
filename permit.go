package jatah

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Permit is the right to run one request under a [Concurrency] limit. It ends when it is released, when it expires,
// when its limit is removed, or when its node ends. It is safe for concurrent use.
type Permit struct {
	Key string // the key that the permit counts for
	ID  string // unique in the cluster

	held *hybrid.Permit
}

// Acquire takes a permit of a [Concurrency] limit, if the key has one free. It waits for the key's owner and its
// backup, but not for a permit to become free. The Permit is nil if the Decision is not OK.
//
// The permit expires after ttl, unless it is renewed. A ttl of 0 means Limit.TTL, which is also the maximum.
// Release the permit when the work has ended, not when the client has gone.
//
// The key comes under the plan of l. Its permits stay held, so after a change to a lower Max it gets no new one until
// it holds fewer. Release and Renew work under any plan, and do not change the key's plan.
//
// While the owner is silent, FallbackShare may give up to Limit.Max more permits, and FallbackAllow any number.
// The other fallbacks give none. Decision.Err has the errors of [Limiter.Take].
func (l *Limiter) Acquire(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	if err := hybrid.CheckKey(key); err != nil {
		return nil, l.bad(err)
	}
	held, d := l.limit.Acquire(ctx, key, ttl)
	return newPermit(key, held), d
}

// AcquireDetached is [Limiter.Acquire] for work that runs in another process. The permit outlives this node, except in
// mode Split. Its holder passes the ID to [Limiter.Release] and [Limiter.Renew], at any node.
func (l *Limiter) AcquireDetached(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	if err := hybrid.CheckKey(key); err != nil {
		return nil, l.bad(err)
	}
	held, d := l.limit.AcquireFor(ctx, key, ttl)
	return newPermit(key, held), d
}

// newPermit returns nil if the engine has given no permit.
func newPermit(key string, held *hybrid.Permit) *Permit {
	if held == nil {
		return nil
	}
	return &Permit{Key: key, ID: held.ID(), held: held}
}

// Release gives the permit back, even if ctx has ended. It returns ErrPermit if the permit was no longer held.
// On a nil Permit it does nothing.
func (p *Permit) Release(ctx context.Context) error {
	if p == nil {
		return nil
	}
	return p.held.Release(ctx)
}

// Renew makes the permit live for ttl from now. A ttl of 0 means Limit.TTL. Renew returns how long the permit now
// lives at least, which is less than ttl while the key's owner is silent.
// The error is ErrPermit if the permit is no longer held, or ErrInvalid for a ttl out of range.
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) (time.Duration, error) {
	if p == nil {
		return 0, ErrPermit
	}
	return p.held.Renew(ctx, ttl)
}

// Release gives back a permit by its Key and ID. It works at any node. The error is ErrPermit if the permit is not
// held, and ErrInvalid for a bad key or another algorithm. With ErrUnreachable, this node tells the key's owner later.
func (l *Limiter) Release(ctx context.Context, key, id string) error {
	if err := hybrid.CheckKey(key); err != nil {
		return err
	}
	return l.limit.Release(ctx, key, id)
}

// Renew is [Permit.Renew] by the permit's ID. It works at any node. The error may also be ErrUnreachable.
func (l *Limiter) Renew(ctx context.Context, key, id string, ttl time.Duration) (time.Duration, error) {
	if err := hybrid.CheckKey(key); err != nil {
		return 0, err
	}
	return l.limit.Renew(ctx, key, id, ttl)
}
