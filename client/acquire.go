package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/tidwall/gjson"

	"github.com/jatah-io/jatah/internal/lib/errtext"
)

// maxPermitWait bounds the wait of one request, and so the time that a frozen node can cost.
const maxPermitWait = 10 * time.Second

var errExpiredOnItsWay = errtext.Errorf("%w: it expired before the response arrived; ask for a longer ttl", ErrPermit)

// Acquire takes a permit of a concurrency limit if the key has a free one. It does not wait. The Permit is nil
// unless the Decision is OK.
//
// With a ttl of 0, the client renews the permit until you call Release or Renew, or the Permit is garbage collected.
// An outage of two thirds of the limit's TTL can let it expire, and a node that restarts without its state loses it.
// The client then closes [Permit.Done], and replaces the permit ahead of callers that asked later, so that work which
// goes on counts again. With any other ttl, the permit expires unless you renew it.
//
// After ErrUncertain, a permit may stay held until it expires. The error is ErrPermit if it has expired on its way.
func (l *Limiter) Acquire(ctx context.Context, key Key, ttl time.Duration) (*Permit, Decision) {
	p := l.newPermit(key)
	return p.handOver(p.acquire(ctx, ttl), ttl)
}

// AcquireWait is like [Limiter.Acquire], but blocks until the call has a permit. The Decision is either OK or has an
// Err. The caller that has waited longest passes first. Each waiting call holds a connection.
//
// While nodes fail, are busy or cannot be reached, the call keeps trying and keeps its place, until ctx ends. A permit
// whose response was lost stays held until it expires. An error that no retry cures, such as ErrInvalid, ends the call.
// A blocked key fails at once with ErrImpossible, or with ErrDeadline if the block ends after the deadline.
func (l *Limiter) AcquireWait(ctx context.Context, key Key, ttl time.Duration) (*Permit, Decision) {
	p := l.newPermit(key)
	// The node's wait ends a round trip before the deadline. Under overload the oldest waiter is always about to give up,
	// so many permits would otherwise be sent to a connection that is closing, and stay held until they expire.
	end, ends := ctx.Deadline()
	end = end.Add(-min(time.Until(end), l.c.timeout) / 10)
	for n := 0; ; n++ {
		// A caller is in no queue between two requests. The jitter keeps that moment from meeting the end of each job.
		sent, maxWait := time.Now(), maxPermitWait-rand.N(maxPermitWait/2)
		left := max(0, end.Sub(sent))
		if ends { // a frozen node must leave time for another one
			maxWait = min(maxWait, left, max(left/2, l.c.timeout))
		}
		d, a := p.await(ctx, ttl, maxWait)
		switch waitedInVain := d.Err == nil && !d.Blocked && time.Since(sent) >= maxWait.Truncate(time.Millisecond); {
		case d.OK:
			return p.handOver(d, ttl)
		case waitedInVain && ends && maxWait == left:
			<-ctx.Done()
			d.Err = ctx.Err()
		case waitedInVain:
			n = -1
		default:
			d.Err = l.c.awaitRetry(ctx, &d, &a, n)
		}
		if d.Err != nil {
			return nil, d
		}
	}
}

// handOver returns p to its holder if the Decision is OK.
func (p *Permit) handOver(d Decision, ttl time.Duration) (*Permit, Decision) {
	if !d.OK {
		return nil, d
	}
	if ttl == 0 {
		p.keepRenewed()
	}
	return p, d
}

// acquire asks for a new permit, and makes p stand for it if the Decision is OK.
func (p *Permit) acquire(ctx context.Context, ttl time.Duration) Decision {
	c, k := p.limiter.c, decisionCall("/v1/acquire", p.limiter.object(p.key).ttl(ttl))
	return p.accept(c.run(ctx, c.withTimeout(c.timeout, k)))
}

// await is acquire with a wait. It makes one attempt, because another one must state another age.
func (p *Permit) await(ctx context.Context, ttl, maxWait time.Duration) (Decision, attempt) {
	c := p.limiter.c
	k := decisionCall("/v1/acquire", p.limiter.object(p.key).ttl(ttl).
		number("max_wait_ms", maxWait.Milliseconds()).number("waited_ms", time.Since(p.asked).Milliseconds()))
	k.connectTimeout = c.timeout // a node that accepts no connection must not use up the wait
	a := c.tryNodes(ctx, c.withTimeout(c.timeout+maxWait, k), int(c.at.Load()))
	d := p.accept(a)
	if a.outcome == unknown {
		d.Err = errtext.Errorf("%w: %w", ErrUncertain, d.Err)
	} else if errors.Is(d.Err, errExpiredOnItsWay) {
		a.outcome = rejected
	}
	return d, a
}

// accept reads the result of a request for a new permit. The lifetime counts from the request, so that Expires is
// never too late, however late the response arrives.
func (p *Permit) accept(a attempt) Decision {
	id, began, lifetime := "", a.sent, time.Duration(0)
	d := a.decision(p.key, func(name string, value gjson.Result) {
		switch name {
		case "permit":
			id = value.Str
		case "waited_ms":
			began = a.sent.Add(millis(value))
		case "expires_in_ms":
			lifetime = millis(value)
		}
	})
	switch {
	case !d.OK:
		return d
	case id == "":
		return Decision{Err: a.resp.unexpected("a permit")}
	case time.Since(began) >= lifetime:
		// If it was the request that came late, the node still holds the permit. After an error, the permit expires.
		go func() { _ = p.limiter.Permit(p.key, id).release(context.Background()) }()
		return Decision{Err: errExpiredOnItsWay}
	}
	p.id.Store(&id)
	p.confirm(began, lifetime)
	return d
}
