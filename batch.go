package jatah

import (
	"context"
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
)

// Request is one take of [Node.TakeAll], [Node.ReserveAll] or [Node.Batch].
type Request struct {
	Limiter *Limiter // must belong to the same node
	Key     string   // as in Limiter.Take
	Cost    int64    // in tokens; 0 only checks the key
}

// smallBatch is the number of requests that are converted on the stack.
const smallBatch = 16

func appendRequests(to []node.Request, reqs []Request) []node.Request {
	to = slices.Grow(to, len(reqs))
	for _, r := range reqs {
		to = append(to, node.Request{Limiter: r.Limiter.internal(), Key: r.Key, Cost: r.Cost})
	}
	return to
}

// TakeAll charges all requests or none, even if their keys have different owners. It waits like [Limiter.Take], for
// all owners concurrently, and Result.Err has the errors of Take. An empty list is OK.
//
// Two requests for the same limit and key count as their sum. A request of cost 0 is denied only if its key is in debt.
// A limit in dry run denies nothing. The parents of each limit are charged too.
//
// If this node already knows that one key is denied, it contacts no owner, so Result.Violated may be incomplete.
// Otherwise TakeAll takes from all keys, and rolls back if one is denied. Two calls that compete for the last tokens
// may therefore both be denied.
func (n *Node) TakeAll(ctx context.Context, reqs []Request) Result {
	return resultOf(n.internal().TakeAll(ctx, appendRequests(make([]node.Request, 0, smallBatch), reqs)))
}

// Batch decides independent requests in order, and returns one Decision for each. It is like a loop over
// [Limiter.Take], but waits for all owners concurrently.
func (n *Node) Batch(ctx context.Context, reqs []Request) []Decision {
	requests := appendRequests(make([]node.Request, 0, smallBatch), reqs)
	decisions := slices.Grow(make([]hybrid.Decision, 0, smallBatch), len(reqs))
	return decisionsOf(n.internal().AppendBatch(ctx, decisions, requests))
}
