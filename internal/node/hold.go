package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Hold has the tokens and permits of work in progress. See jatah.Hold.
type Hold struct {
	node    *Node
	permits []*heldPermit
	tokens  []int  // the indexes of the requests for tokens
	taken   Result // of those requests
	takenAt time.Time
	settled atomic.Bool
}

var errPermitCost = fmt.Errorf("%w: a request for a permit must have a cost of 1", hybrid.ErrInvalid)

// Decided receives the decision of a request, and what the request's own limit has decided, without its parents.
type Decided = func(index int, d, own Decision)

// TakeAndHold is like [TakeAllFunc], but also acquires a permit for each request of a concurrency limit. It does not
// call decided for a request that it has not reached. The Hold is nil unless the Result is OK.
func (n *Node) TakeAndHold(ctx context.Context, reqs []Request, failOpen bool, decided Decided) (*Hold, Result) {
	h := &Hold{node: n, taken: Result{OK: true}}
	var tokens []Request
	permits := make([]int, 0, 4) // on the stack
	for i, r := range reqs {
		if r.Limiter != nil && r.Limiter.CountsPermits() {
			permits = append(permits, i)
		} else {
			tokens, h.tokens = append(tokens, r), append(h.tokens, i)
		}
	}
	// Tokens come first, or a client that is over its rate would hold shared permits while it is being denied. But a
	// place in a queue cannot be returned, so it comes last.
	tokensFirst := len(permits) == 0 || !slices.ContainsFunc(tokens, mayQueue)
	if tokensFirst && !h.take(ctx, tokens, failOpen, decided) {
		return nil, h.taken
	}
	for _, i := range permits {
		d := h.acquire(ctx, reqs[i])
		decided(i, d, d)
		if !d.OK && !(failOpen && MayFailOpen(d.Err)) {
			h.rollBack(ctx, decided)
			if d.Err != nil {
				return nil, Result{Err: d.Err}
			}
			return nil, Result{Violated: []string{reqs[i].Limiter.Current().Name}, RetryAfter: d.RetryAfter}
		}
	}
	if !tokensFirst && !h.take(ctx, tokens, failOpen, decided) {
		h.Release()
		return nil, h.taken
	}
	return h, h.taken
}

// mayQueue reports whether the limit of a request, or a parent of it, has a queue.
func mayQueue(r Request) bool {
	for l := r.Limiter; l != nil; l = l.Parent() {
		if l.LimitFor(r.Key).Queued() {
			return true
		}
	}
	return false
}

func (h *Hold) take(ctx context.Context, tokens []Request, failOpen bool, decided Decided) bool {
	if len(tokens) > 0 {
		h.taken, h.takenAt = TakeAll(ctx, tokens, failOpen), time.Now()
	}
	for n, d := range h.taken.Decisions {
		decided(h.tokens[n], d, h.taken.OwnDecision(n))
	}
	return h.taken.OK
}

func (h *Hold) acquire(ctx context.Context, r Request) Decision {
	if r.Cost != 1 {
		return reject(r.Limiter, errPermitCost)
	}
	p, d := r.Limiter.Acquire(ctx, r.Key, 0)
	if p != nil { // a limit in dry run may admit without one
		h.permits = append(h.permits, keep(p, r.Limiter, h))
	}
	return d
}

// rollBack returns everything, and calls decided again for each key that has its tokens back.
func (h *Hold) rollBack(ctx context.Context, decided Decided) {
	h.Release()
	for n, d := range h.correct(ctx, func(hybrid.Take) int64 { return 0 }) {
		if d.OK { // an error is of no use, because the request is denied in any case
			decided(h.tokens[n], d, d)
		}
	}
}

// Receipt returns the receipt of the i-th request, or the zero value for a permit.
func (h *Hold) Receipt(i int) Receipt {
	if n := slices.Index(h.tokens, i); n >= 0 {
		return h.taken.Receipt(n)
	}
	return Receipt{}
}

// Release returns the permits. It may be called again, and on a nil Hold.
func (h *Hold) Release() {
	if h != nil {
		for _, p := range h.permits {
			p.release()
		}
	}
}

// Settle releases the permits, and corrects the takes of the limits in actual. Only the first call has an effect.
func (h *Hold) Settle(ctx context.Context, actual map[string]int64) (err error) {
	if h == nil || h.settled.Swap(true) {
		return nil
	}
	h.Release()
	cost := func(t hybrid.Take) int64 {
		if n, ok := actual[t.Limiter.Current().Name]; ok {
			return n
		}
		return t.Cost
	}
	for n, d := range h.correct(ctx, cost) {
		if d.Err != nil {
			err = errors.Join(err, fmt.Errorf("limit %q: %w", h.taken.takes[n].Limiter.Current().Name, d.Err))
		}
	}
	for name := range actual { // a misspelled name must not go unnoticed
		if _, known := h.node.Find(name); !known {
			err = errors.Join(err, fmt.Errorf("%w: %.80q", hybrid.ErrUnknownLimit, name))
		}
	}
	return err
}

// correct corrects all takes concurrently, even if ctx has ended. The Decision of an unchanged cost is zero.
func (h *Hold) correct(ctx context.Context, actual func(hybrid.Take) int64) []Decision {
	ctx, ago := context.WithoutCancel(ctx), time.Since(h.takenAt)
	decisions := make([]Decision, len(h.taken.takes))
	var corrections sync.WaitGroup
	for n, t := range h.taken.takes {
		if cost := actual(t); cost != t.Cost {
			corrections.Go(func() { decisions[n] = h.taken.Receipt(n).Settle(ctx, t.Limiter, cost, ago) })
		}
	}
	corrections.Wait()
	return decisions
}
