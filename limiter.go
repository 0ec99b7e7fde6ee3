package jatah

import (
	"context"
	"time"
	"weak"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/node/waiting"
)

// Limiter decides the requests of one limit. Get it from [Node.Limit] or [Node.Lookup], and keep it: it follows all
// changes of the definition until the limit is removed. It is safe for concurrent use, and must not be copied.
//
// Most programs need one of these methods:
//
//   - [Limiter.Take] allows or denies a request at once.
//   - [Limiter.Wait] blocks until the request is allowed.
//   - [Limiter.Reserve] holds an estimate, and settles the real cost later.
//   - [Limiter.Acquire] bounds how many requests run at the same time.
type Limiter struct {
	node    *Node
	limit   *hybrid.Limit
	root    *Limiter // for a plan, the Limiter of its limit; otherwise nil
	plans   lazymap.Map[string, *Limiter]
	removed lazymap.Map[string, weak.Pointer[Limiter]] // the Limiters of removed plans, while callers have them
	inWait  limiterSet                                 // the Limiters of With, during their calls of Wait
	now     func() int64                               // the engine's clock
	waiters *waiting.Queues
	cache   keyLimitCache
}

func (n *Node) newLimiter(limit *hybrid.Limit) *Limiter {
	now := n.parts.Engine.Now
	l := &Limiter{node: n, limit: limit, now: now, waiters: waiting.New(limit, now, n.cfg.slack())}
	limit.OnTokensBack(l.wake)
	limit.OnOverridesChanged(l.followOverrides)
	if n.parts.Leaving.Load() {
		l.endWaits()
	}
	return l
}

// MaxKey is the length of the longest key, in bytes.
const MaxKey = hybrid.MaxKey

// Key joins parts, such as a tenant and a user, into one key. Different lists of parts never give the same key.
// A single part stays as it is, unless it begins with a zero byte. [inspect.SplitKey] returns the parts again.
func Key(parts ...string) string { return keys.Join(parts...) }

// KeyPrefix returns the Override.Prefix of all keys of several parts that begin with these whole parts.
// KeyPrefix("acme") matches Key("acme", "bob"). It matches neither Key("acme2", "bob") nor Key("acme").
func KeyPrefix(parts ...string) string { return keys.Prefix(parts...) }

// DecideBy returns a context for a caller who needs an answer by a certain time. A call with this context waits for
// owners until that time at most. Then it ends as after Config.AskTimeout: the limit's Fallback decides a take, and the
// owner receives a charge later. A deadline of the context would end the call with an error instead.
//
// Under either kind of deadline, a take with FallbackShare gives the owner half of the time, and the backup the rest.
//
// DecideBy never makes a call wait longer, and does not bound how long [Limiter.Wait] waits for tokens.
func DecideBy(ctx context.Context, at time.Time) context.Context { return hybrid.DecideBy(ctx, at) }

// Limit returns the current definition, with its defaults.
func (l *Limiter) Limit() Limit { return l.limit.Spec() }

// Take takes cost tokens from a key, or denies the request and takes nothing. A cost of 0 only checks the key, and
// sets its plan like any take. The key has 1 to 1024 bytes. If the limit has a Parent, Take charges both.
//
// Under a limit with standing credit, a key that is far from its limit is decided in local memory. For a token bucket
// without a Parent, such a take of a key in recent use takes no lock and allocates nothing.
//
// Take does not wait for tokens. It may wait for the key's owner, normally up to Config.AskTimeout, and never beyond
// the end of ctx. [DecideBy] shortens the wait.
//
// Decision.Err is ErrInvalid for a bad key or a negative cost. It may also be ErrUndecided, ErrClosed, ErrOverflow,
// the context's error, or ErrLimit if the Parent was removed.
func (l *Limiter) Take(ctx context.Context, key string, cost int64) (d Decision) {
	// Begin tells the way of a take. It writes to d, because to return a Decision would cost a tenth of the time.
	if pending := l.limit.Begin(ctx, &d, key, cost, hybrid.Plain); pending != nil {
		return l.limit.Finish(ctx, pending)
	}
	return d
}

// Wait is like [Limiter.Take], but blocks until the request is allowed. The error is nil exactly if the request may
// pass. Decision.Err has the same error.
//
// The waiters of one key pass in the order of their arrival at this node, whatever they cost. They do not hold back
// calls of Take, or the requests of other nodes. A limit in dry run makes nobody wait.
//
// Wait returns ErrDeadline as soon as it knows that ctx ends too early, often at once. Decision.RetryAfter is then
// the least time that the request needs. A failed Wait takes no tokens. The one exception is a place in the middle
// of a LeakyBucket's queue, which stays taken.
//
// The other errors are ErrImpossible and those of Take. Wait never returns ErrUndecided: it tries again until an
// owner answers or ctx ends. Each try counts as a decision in the node's counters.
func (l *Limiter) Wait(ctx context.Context, key string, cost int64) (d Decision, err error) {
	if l.hasAmounts() {
		l.root.inWait.add(l)
		defer l.root.inWait.remove(l)
	}
	var chain []hybrid.Receipt
	d, err = l.waiters.Admit(ctx, key, cost, &chain)
	if err == nil && d.Delay > 0 {
		admittedAt := l.now()
		err = l.waiters.Sleep(ctx, d.Delay)
		if err != nil {
			refund := hybrid.Correction{Refund: true, N: cost, Ago: time.Duration(l.now() - admittedAt)}
			l.correct(context.WithoutCancel(ctx), key, d, chain, refund)
			d.RetryAfter = d.Delay
		}
	}
	if err != nil {
		d.OK = false
		d.Err = err
		if d.RetryAfter == Never {
			d.RetryAfter = 0
		}
	}
	return d, err
}

// WaitedKeys returns the number of keys for which calls of [Limiter.Wait] are blocked now. The Limiter of each plan
// counts its own.
func (l *Limiter) WaitedKeys() int { return l.waiters.Len() }

// wake tells the waiters of a key, under each plan, that tokens have come back.
func (l *Limiter) wake(key string) {
	l.each(func(limiter *Limiter) { limiter.waiters.Wake(key) })
}

// endWaits ends all present and future calls of Wait with ErrClosed. The caller holds Node.defining.
func (l *Limiter) endWaits() { l.each(func(limiter *Limiter) { limiter.waiters.Close() }) }

// bad returns the Decision of a wrong call.
func (l *Limiter) bad(err error) Decision { return badDecision(l.limit, err) }

func badDecision(l *hybrid.Limit, err error) Decision {
	return Decision{Mode: l.Current().Mode, Err: err}
}

// Peek asks the owner for the state of a key, and changes nothing. The State may lack what other nodes have let in
// during the last 0.1 s. If the owner does not answer in time, the error is ErrUnreachable. The State then has the last
// numbers that this node knew, and their Age.
func (l *Limiter) Peek(ctx context.Context, key string) (State, error) {
	if err := hybrid.CheckKey(key); err != nil {
		return State{Limit: l.limit.Current().Name, Key: key}, err
	}
	state, _, err := l.limit.Peek(ctx, key)
	return state, err
}

// Refund gives n tokens back to a key and its parents, never above the burst, and leaves the key's plan as it is. An
// owner that is known to be unavailable is told later. The Decision describes the key afterwards.
//
// A refund is applied at most once. If the owner does not answer it in time, Decision.Err is ErrUnreachable: the refund
// will probably count, but may be lost. To retry safely, make the refund through [Node.Idempotent].
//
// Refund does not know when the tokens were taken, and frees no place in a queue while others wait. Use
// [Limiter.Settle] to undo one particular take.
func (l *Limiter) Refund(ctx context.Context, key string, n int64) Decision {
	return l.correct(ctx, key, Decision{}, l.limit.Chain(key), hybrid.Correction{Refund: true, N: n})
}

// Charge takes n tokens from a key and its parents for work that is already done. The key may go into debt. A silent
// owner is told later. The Decision describes the key afterwards, and OK means that the charge counts.
func (l *Limiter) Charge(ctx context.Context, key string, n int64) Decision {
	return l.correct(ctx, key, Decision{}, l.limit.Chain(key), hybrid.Correction{N: n})
}

// ChargeNow is like [Limiter.Charge], but a slow owner drops the tokens if they would no longer count when they arrive.
// So a charge at the end of a fixed window does not close the next window. ChargeNow does not charge the parents.
func (l *Limiter) ChargeNow(ctx context.Context, key string, n int64) Decision {
	if err := hybrid.CheckKey(key); err != nil {
		return l.bad(err)
	}
	return l.limit.ChargeNow(ctx, key, n)
}

// Reset makes a key full again, but not its parents. The owner first collects the uses that other nodes know.
// The error is ErrUnreachable if the owner does not answer in time.
//
// When Reset or Refund returns, no node that has answered in time repeats an earlier denial of the key.
func (l *Limiter) Reset(ctx context.Context, key string) error {
	if err := hybrid.CheckKey(key); err != nil {
		return err
	}
	return l.limit.Reset(ctx, key)
}

// Cost returns the cost of a route by Limit.Costs, or 1 if no entry matches. An exact entry wins, then the longest
// prefix. So "/search/*" matches "/search/" and "/search/a", but not "/search". Routes are compared byte for byte,
// without cleaning or unescaping.
func (l *Limiter) Cost(route string) int64 { return l.limit.Costs().Of(route) }

// HighestCost is [Limiter.Cost] for a URL path that a client has written. Unless the path itself is listed, it costs at
// least as much as the routes that differ from it in case, in a trailing slash or in a suffix such as ".json".
func (l *Limiter) HighestCost(path string) int64 { return l.limit.Costs().Highest(path) }
