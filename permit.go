package jatah

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Permit is one of the permits of a Concurrency limit. It is given back exactly once: by Release, when it expires, or
// when its limit is removed. A permit of Acquire also ends with its node. A nil Permit holds nothing, and its Release
// does nothing. For the methods: go doc github.com/jatah-io/jatah/hybrid.Permit
type Permit = hybrid.Permit

// Acquire takes a permit of a Concurrency limit, if the key has one free. Unless renewed, it lives for ttl: at most and
// by default (0) the limit's TTL. Acquire waits for the owner and its backup, but not for a permit to become free.
// The Permit is nil if Decision.OK is false; errors are told in Decision.Err: as Take, ErrNotConcurrency, ErrTTL.
//
//	p, d := uploads.Acquire(ctx, user, 0)
//	if !d.OK {
//		return tooMany(d.RetryAfter)
//	}
//	defer p.Release(ctx) // also when what follows panics, or ctx ends
//
// A permit should live exactly as long as the work: release it when the work has ended, not when its client has gone. Work that may take
// longer than the TTL renews it. While the owner of the key is silent nobody gets more permits, but with FallbackShare, which may give up
// to Max once more, and FallbackAllow.
func (l *Limiter) Acquire(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	if err := checkKey(key); err != nil {
		return nil, l.bad(err)
	}
	return l.l.Acquire(ctx, key, ttl)
}

// AcquireFor is Acquire for a client in another process, whose work goes on when this node ends. So the permit is held
// until it is released or its ttl is over. Only in mode Split it ends with this node.
func (l *Limiter) AcquireFor(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	if err := checkKey(key); err != nil {
		return nil, l.bad(err)
	}
	return l.l.AcquireFor(ctx, key, ttl)
}

// Release gives back a permit by its id, at any node. The error is ErrPermit if the permit is not held.
// With ErrUnreachable the owner of the key has not answered, and this node tells it later.
func (l *Limiter) Release(ctx context.Context, key, id string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	return l.l.Release(ctx, key, id)
}

// Renew lets a permit live for ttl from now, 0 for the limit's TTL, at any node. It returns for how long
// it now lives at least: less than asked where the owner of the key does not answer. Errors: as Release, ErrTTL.
func (l *Limiter) Renew(ctx context.Context, key, id string, ttl time.Duration) (time.Duration, error) {
	if err := checkKey(key); err != nil {
		return 0, err
	}
	return l.l.Renew(ctx, key, id, ttl)
}
