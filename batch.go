package jatah

import (
	"context"
	"fmt"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/keys"
)

// Request is one take of [Node.Batch] or [Node.TakeAll].
type Request struct {
	Limit string // the name of the limit, or its definition: see Node.Resolve
	Key   string // as in Limiter.Take
	Cost  int64  // in tokens; 0 only checks the key
	Plan  string // a name in Limit.Plans; "": the limit's own amounts

	// Refundable says that a part of the cost may be given back later. The take then uses no standing credit, as in
	// [Limiter.Reserve]. Only [Node.TakeAll] looks at this field.
	Refundable bool
}

// ask is the same type as inside.Ask.
type ask = struct {
	Limiter *Limiter
	Key     string
	Cost    int64
}

// Batch decides independent requests in their order, and returns one Decision for each. It waits for all owners at the
// same time. Decision.Err may be an error of [Node.Resolve] or of [Limiter.Take].
func (n *Node) Batch(ctx context.Context, reqs []Request) []Decision {
	ds := make([]Decision, 0, len(reqs))
	var waits []begun
	for _, r := range reqs {
		x, err := n.Resolve(r.Limit)
		if err != nil {
			ds = append(ds, Decision{Err: err})
			continue
		}
		l, err := planOf(x.limit, r.Plan)
		if err != nil {
			ds = append(ds, badDecision(l, err))
			continue
		}
		ds, waits = start(ds, waits, l, r.Key, r.Cost)
	}
	finish(ctx, ds, waits)
	return ds
}

// appendBatch is Batch for limits that are already looked up. It appends the decisions to ds.
func appendBatch(ctx context.Context, ds []Decision, asks []ask) []Decision {
	var waits []begun
	for i := range asks {
		a := &asks[i]
		ds, waits = start(ds, waits, a.Limiter.limit, a.Key, a.Cost)
	}
	finish(ctx, ds, waits)
	return ds
}

// begun is a decision that waits for an owner.
type begun struct {
	i int // the index of the decision
	l *hybrid.Limit
	p *hybrid.Pending
	x *hybrid.All // set instead of p if the limit has a parent
}

// start appends a decision to ds. If an owner must answer first, the decision stays empty and waits gets an entry.
func start(ds []Decision, waits []begun, l *hybrid.Limit, key string, cost int64) ([]Decision, []begun) {
	if err := keys.Check(key); err != nil {
		return append(ds, badDecision(l, err)), waits
	}
	ds = append(ds, Decision{})
	last := len(ds) - 1
	if l.Parent() != nil {
		return ds, append(waits, begun{last, l, nil, l.BeginUnder(key, cost, hybrid.Plain)})
	}
	if p := l.Begin(ds[last].raw(), key, cost, hybrid.InOrder); p != nil {
		waits = append(waits, begun{last, l, p, nil})
	}
	ds[last].tidy()
	return ds, waits
}

func finish(ctx context.Context, ds []Decision, waits []begun) {
	for _, w := range waits {
		if w.x != nil {
			ds[w.i] = decisionOf(w.x.Finish(ctx).Decisions[0])
			continue
		}
		ds[w.i] = decisionOf(w.l.Finish(ctx, w.p))
	}
}

// TakeAll charges all requests or none, even if their keys have different owners. It waits like [Limiter.Take], for
// all owners at the same time. An empty list is OK.
//
// Two requests for the same limit and key count as their sum. A request of cost 0 denies only if its key is in debt. A
// limit in dry run denies nothing. The parents of each limit are charged too.
//
// If this node already knows that one key denies, it asks no owner, so Result.Violated may be incomplete. Otherwise
// TakeAll takes from all keys, and gives back if one denies. So two calls that want the same last tokens may both be
// denied.
//
// Result.Err may be an error of [Node.Resolve] or of Take.
func (n *Node) TakeAll(ctx context.Context, reqs []Request) Result {
	result, _ := takeAll(ctx, n, reqs, false)
	return result
}

// takeAll also returns the engine's take-all, which has the receipts. That is nil if a request is wrong.
// alone is as in hybrid.Take.
func takeAll(ctx context.Context, n *Node, reqs []Request, alone bool) (Result, *hybrid.All) {
	takes := make([]hybrid.Take, len(reqs))
	var bad *Result
	for i, r := range reqs {
		d := Decision{}
		var l *hybrid.Limit
		x, unknown := n.Resolve(r.Limit)
		if unknown == nil {
			l, unknown = planOf(x.limit, r.Plan)
		}
		switch err := keys.Check(r.Key); {
		case x == nil:
			d.Err = unknown
		case unknown != nil:
			d = badDecision(l, unknown)
		case err != nil:
			d = badDecision(l, err)
		case r.Cost < 0:
			d = badDecision(l, fmt.Errorf("%w: %d", errs.ErrNegativeCost, r.Cost))
		default:
			takes[i] = hybrid.Take{Limit: l, Key: r.Key, Cost: r.Cost, Alone: alone}
			if r.Refundable {
				takes[i].Purpose = hybrid.Refundable
			}
			continue
		}
		if bad == nil {
			bad = &Result{Err: d.Err, Decisions: make([]Decision, len(reqs))}
		}
		bad.Decisions[i] = d
	}
	if bad != nil {
		return *bad, nil
	}
	all := n.core.Engine.BeginAll(takes)
	return resultOf(all.Finish(ctx)), all
}
