package node

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Idempotent makes calls that count once, however often and at whichever nodes they are retried. It is a value, and is
// safe for concurrent use.
//
// The owner of each key keeps an idempotency record of an allowed call for at least a minute. A retry within that time
// gets the same decision, and changes nothing. The retry of a denial is decided anew. Each call waits for the owner and
// its backup, and uses neither escrow nor the limit's Fallback. In mode Split, only the node that got the first call
// recognizes a retry.
//
// Each method has the errors of the method that it is named after, and these:
//
//   - ErrUnavailable: no owner has responded. The call may have counted, so retry it.
//   - ErrOverflow: the owner cannot store the record. The call has not counted, except that a charge or a refund may
//     have counted at some of its parents. A retry completes it.
//   - ErrKeyReused: the same method had this idempotency key for the same limit and key, with other arguments.
type Idempotent struct {
	engine     *hybrid.Engine
	scope, key string
}

// Idempotent returns the calls under an idempotency key, such as a random UUID. Each method has keys of its own, so a
// take and its refund may share one. With an empty key, the methods are the ordinary calls.
//
// scope names the caller, and may be empty. Equal keys of different scopes are different keys. A scope that floods a
// node with keys gets at most half of the memory for them.
func (n *Node) Idempotent(scope, key string) Idempotent {
	return Idempotent{n.core.Engine, scope, key}
}

// attempt begins an attempt of a call. It returns nil without a key.
func (once Idempotent) attempt(call string, takes ...hybrid.Take) *hybrid.Idempotency {
	if once.key == "" {
		return nil
	}
	return hybrid.NewIdempotency(once.scope, call, once.key, takes)
}

// callName names a call on one key. Several keys share a parent, and its owner must tell their calls apart.
func (once Idempotent) callName(call string, l *Limiter, key string) string {
	if once.key == "" {
		return call // an ordinary call must not allocate
	}
	return fmt.Sprintf("%s %q %s", call, l.Handle().Current().Name, key)
}

// mark begins an attempt of a call, and writes it to the takes.
func (once Idempotent) mark(call string, takes []hybrid.Take) {
	attempt := once.attempt(call, takes...)
	for i := range takes {
		takes[i].Idempotency = attempt
	}
}

// Take is [Limiter.Take], but may book tokens that are due within maxWait: see [hybrid.Take]. l must belong to the same
// node, here and in the other methods.
func (once Idempotent) Take(ctx context.Context, l *Limiter, key string, cost int64,
	maxWait time.Duration) Decision {
	if once.key == "" && maxWait == 0 {
		return l.Take(ctx, key, cost)
	}
	takes, rejected := takesOf([]Request{{Limiter: l, Key: key, Cost: cost}})
	if rejected.Err != nil {
		return rejected.Decisions[0]
	}
	takes[0].MaxWait = maxWait
	once.mark(once.callName("take", l, key), takes)
	return finishAll(ctx, once.engine.BeginAll(ctx, takes), takes).Decisions[0]
}

// TakeAll is [Node.TakeAll]. If a node fails in the middle of the call, some keys stay charged. A retry does
// not charge them again, nor does it refund them if it is denied.
func (once Idempotent) TakeAll(ctx context.Context, reqs []Request) Result {
	takes, rejected := takesOf(reqs)
	if rejected.Err != nil {
		return rejected
	}
	once.mark("take-all", takes)
	if result := takeLocally(takes); result.OK {
		return result
	}
	return finishAll(ctx, once.engine.BeginAll(ctx, takes), takes)
}

// Charge is [Limiter.Charge].
func (once Idempotent) Charge(ctx context.Context, l *Limiter, key string, n int64) Decision {
	attempt := once.attempt(once.callName("charge", l, key), hybrid.Take{Limiter: l.Handle(), Key: key, Cost: n})
	return l.correct(ctx, key, Decision{}, l.Handle().Chain(key), hybrid.Correction{N: n, Idempotency: attempt})
}

// Refund is [Limiter.Refund].
func (once Idempotent) Refund(ctx context.Context, l *Limiter, key string, n int64) Decision {
	attempt := once.attempt(once.callName("refund", l, key), hybrid.Take{Limiter: l.Handle(), Key: key, Cost: n})
	refund := hybrid.Correction{Refund: true, N: n, Idempotency: attempt}
	return l.correct(ctx, key, Decision{}, l.Handle().Chain(key), refund)
}

// Settle is [Limiter.Settle]. A retry may pass another age.
func (once Idempotent) Settle(ctx context.Context, l *Limiter, r Receipt, actual int64,
	ago time.Duration) Decision {
	call := once.callName("settle", l, r.Key)
	attempt := once.attempt(call, hybrid.Take{Limiter: l.Handle(), Key: r.Key, Cost: r.Cost - actual})
	return l.settle(ctx, r, actual, ago, attempt)
}
