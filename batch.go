package jatah

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// Request is one take of [Node.Batch], [Node.TakeAll] or [Node.Reserve].
type Request struct {
	Limit string // the name of the limit, or its definition: see Node.Resolve
	Key   string // as in Limiter.Take
	Cost  int64  // in tokens; 0 only checks the key
	Plan  string // a name in Limit.Plans; "": the limit's own amounts

	// Amounts replace those of the limit or plan, as in [Limiter.With]. The zero value replaces nothing.
	Amounts Plan

	// Limiter saves the look-up. If it is set, Limit, Plan and Amounts are ignored. It must belong to the same node.
	Limiter *Limiter

	// SkipParents leaves the parents of the limit out, for a caller who lists them as requests of their own.
	// The request's Receipt then settles no parent either. [Node.Batch] ignores this field.
	SkipParents bool
}

// findLimit finds the limit and the plan of a request. With a wrong plan or amounts it returns the limit too.
func (n *Node) findLimit(r *Request) (*hybrid.Limit, error) {
	if r.Limiter != nil {
		return r.Limiter.limit, nil
	}
	limiter, err := n.Resolve(r.Limit)
	if err != nil {
		return nil, err
	}
	plan, err := planOf(limiter.limit, r.Plan)
	if err != nil || r.Amounts.IsZero() {
		return plan, err
	}
	with, err := plan.With(r.Amounts, limiter.wrapPlan)
	return cmp.Or(with, plan), err
}

// checked returns the limit of a request, or the Decision that says what is wrong with the request.
func (n *Node) checked(r *Request) (*hybrid.Limit, Decision) {
	l, err := n.findLimit(r)
	if l == nil {
		return nil, Decision{Err: err}
	}
	if err == nil {
		err = hybrid.CheckKey(r.Key)
	}
	if err == nil && r.Cost < 0 {
		err = fmt.Errorf("%w: %d", errs.ErrNegativeCost, r.Cost)
	}
	if err != nil {
		return nil, badDecision(l, err)
	}
	return l, Decision{}
}

// Batch decides independent requests in their order, and returns one Decision for each. It waits for all owners at the
// same time. Decision.Err may be an error of [Node.Resolve] or of [Limiter.Take].
func (n *Node) Batch(ctx context.Context, reqs []Request) []Decision {
	return n.AppendBatch(ctx, make([]Decision, 0, len(reqs)), reqs)
}

// AppendBatch is like [Node.Batch], but appends the decisions to ds. It allocates nothing if ds has room, the keys are
// in use, no other node is asked, and no limit has a parent.
func (n *Node) AppendBatch(ctx context.Context, ds []Decision, reqs []Request) []Decision {
	var waiting []pendingTake
	for i := range reqs {
		r := &reqs[i]
		index := len(ds)
		ds = append(ds, Decision{})
		l, err := n.findLimit(r)
		switch {
		case l == nil:
			ds[index].Err = err
		case err != nil:
			ds[index] = badDecision(l, err)
		default:
			if pending := l.Begin(ctx, &ds[index], r.Key, r.Cost, hybrid.InOrder); pending != nil {
				waiting = append(waiting, pendingTake{index: index, limit: l, pending: pending})
			}
		}
	}
	for _, take := range waiting {
		ds[take.index] = take.limit.Finish(ctx, take.pending)
	}
	return ds
}

// pendingTake is a take of a batch that waits for an owner.
type pendingTake struct {
	index   int // of its decision
	limit   *hybrid.Limit
	pending *hybrid.Pending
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
// Result.Err may be an error of [Node.Resolve] or of Take. To correct a cost later, pass [Result.Receipt] to
// [Limiter.Settle].
func (n *Node) TakeAll(ctx context.Context, reqs []Request) Result {
	return Idempotent{node: n}.TakeAll(ctx, reqs)
}

// takeAll is TakeAll under the name of a call.
func (once Idempotent) takeAll(ctx context.Context, call string, reqs []Request) Result {
	takes, rejected := once.node.takesOf(reqs)
	if rejected.Err != nil {
		return rejected
	}
	once.mark(call, takes)
	all := once.node.parts.Engine.BeginAll(ctx, takes)
	result := resultOf(all.Finish(ctx))
	result.takes, result.all = takes, all
	return result
}

func resultOf(d hybrid.AllDecision) Result {
	return Result{OK: d.OK, Violated: d.Violated, RetryAfter: d.RetryAfter, Decisions: d.Decisions, Err: d.Err}
}

// takesOf finds the limits of requests that are decided together. If one is wrong, rejected has an error.
func (n *Node) takesOf(reqs []Request) (takes []hybrid.Take, rejected Result) {
	takes = make([]hybrid.Take, len(reqs))
	for i := range reqs {
		r := &reqs[i]
		l, d := n.checked(r)
		if l == nil {
			rejected.reject(i, d, len(reqs))
			continue
		}
		takes[i] = hybrid.Take{Limit: l, Key: r.Key, Cost: r.Cost, Alone: r.SkipParents}
	}
	return takes, rejected
}

// reject records the Decision of a wrong request. The first one gives the Result its error.
func (r *Result) reject(i int, d Decision, requests int) {
	if r.Err == nil {
		r.Err = d.Err
		r.Decisions = make([]Decision, requests)
	}
	r.Decisions[i] = d
}
