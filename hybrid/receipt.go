package hybrid

import (
	"context"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Receipt describes what a take did at one limit. A take under parents has one receipt for each limit of the chain,
// its own limit first. The merged Decision of such a take cannot replace them: each limit refills at its own pace.
type Receipt struct {
	Limit    *Limit
	Key      string
	Decision Decision      // of this limit alone; zero if the take is unknown
	Age      time.Duration // of the Decision, when the take returned

	lent bool // this parent is known to have decided the take, because no guarantee covered it
}

// Receipts returns the receipts of one take, after Finish has returned OK. It is nil for a limit without a parent.
func (x *All) Receipts(take int) (chain []Receipt) {
	now := x.e.Now()
	for _, k := range x.links {
		if k.take != take {
			continue
		}
		p := &x.parts[k.part]
		r := Receipt{Limit: p.limit, Key: p.Key, Decision: p.result, lent: p.role == lender}
		if p.taken {
			r.Age = time.Duration(max(0, now-p.at))
		}
		chain = append(chain, r)
	}
	if len(chain) == 1 {
		return nil
	}
	return chain
}

// Chain returns blank receipts for a key and its current parents. It returns nil for a limit without a parent.
func (l *Limit) Chain(key string) (chain []Receipt) {
	if !l.hasParent() {
		return nil
	}
	chain = append(chain, Receipt{Limit: l, Key: key})
	for p := l.Parent(); p != nil && len(chain) <= spec.MaxParents; p = p.Parent() {
		chain = append(chain, Receipt{Limit: p, Key: p.Current().Name})
	}
	return chain
}

// Attribute fills in the receipts from Chain with what the merged decision of the take implies.
//
// The merged ResetAfter and Delay are the longest in the chain, so they belong to a limit if no other limit could have
// caused them. Only windows and queues need them for a refund; other algorithms use the age of the take.
func Attribute(chain []Receipt, merged Decision) {
	const rounding = time.Millisecond // of the HTTP API
	var slow, queues []*Receipt
	for i := range chain {
		r := &chain[i]
		def := r.definition()
		isParent := i > 0
		if isParent && def.spec.DryRun { // the merged decision ignores it
			continue
		}
		if def.Rule.Retention() > merged.ResetAfter-rounding {
			slow = append(slow, r)
		}
		if def.spec.Queued() && !def.spec.DryRun && !def.Rule.DenyAll() {
			queues = append(queues, r)
		}
	}
	if len(queues) == 1 { // a queue is empty one departure after its delay
		rate := spec.RatesOf(spec.DefaultPlan(queues[0].definition().spec.Spec))[0]
		departure := rate.Per / time.Duration(rate.Count)
		queues[0].Decision.ResetAfter = min(merged.ResetAfter, merged.Delay+departure)
	}
	if len(slow) == 1 {
		slow[0].Decision.ResetAfter = merged.ResetAfter
	}
}

func (r *Receipt) definition() *definition { return r.Limit.For(r.Key).def.Load() }

// Correction changes the cost of a take after the fact. A refund fills a key at most to its burst, and a charge may
// leave it in debt. If the owner is known to be unavailable, it receives the correction later. If the correction was
// sent and the owner did not answer in time, the error is ErrUnreachable.
type Correction struct {
	Refund      bool          // refund the tokens instead of charging them
	N           int64         // tokens
	Ago         time.Duration // since the take returned
	Idempotency *Idempotency  // nil: the correction has no idempotency key
}

// Correct returns the correction from the cost that was taken to the actual one. Neither may be negative.
func Correct(taken, actual int64, ago time.Duration) Correction {
	if actual <= taken {
		return Correction{Refund: true, N: taken - actual, Ago: ago}
	}
	return Correction{N: actual - taken, Ago: ago}
}

// Apply corrects the take of one receipt. A take that passed only by dry run cost nothing, and is not corrected.
// A take that passed without a check is not refunded, nor is one that is too old: see bucket.Rule.Refund.
func (c Correction) Apply(ctx context.Context, take Receipt) Decision {
	unchecked := take.Decision.Source == SourceAllow || take.Decision.Err != nil
	if take.Decision.DryRun || c.Refund && unchecked {
		return take.Decision
	}
	l := take.Limit
	op := owner.Request{Op: owner.Charge, Key: take.Key, N: c.N, Idempotency: c.Idempotency}
	if !c.Refund {
		r := l.do(ctx, op)
		r.countCharge(c.N)
		return r.corrected()
	}
	op.Op = owner.Refund
	if ago := c.Ago + take.Age; ago != 0 || take.Decision.ResetAfter != 0 { // otherwise the take is unknown
		op.Args = owner.RefundArgs{TakenAt: l.e.Now() - int64(ago), ResetAfter: take.Decision.ResetAfter}
	}
	r := l.do(ctx, op)
	r.countReturn(c.N)
	r.invalidateDenials(ctx)
	return r.corrected()
}

// ApplyAll corrects a take at all limits of its chain concurrently, and at its guarantee unless it has borrowed.
// The result ignores parents that were removed or are in dry run.
func (c Correction) ApplyAll(ctx context.Context, chain []Receipt) Decision {
	own, all := chain[0], slices.Clip(chain)
	if g := own.Limit.Guarantee(own.Key); g != nil && !chain[len(chain)-1].lent {
		all = append(all, Receipt{Limit: g, Key: own.Key, Age: own.Age})
	}
	results := make([]Decision, len(all))
	own.Limit.e.loops.concurrently(len(all), func(i int) { results[i] = c.Apply(ctx, all[i]) })
	d, above := results[0], results[1:]
	if hasGuarantee := len(all) > len(chain); hasGuarantee {
		above[0].Remaining = max(above[0].Remaining, results[len(chain)].Remaining)
	}
	for i, r := range chain[1:] {
		if !r.Limit.gone.Load() && !r.Limit.Current().DryRun && !r.Decision.DryRun {
			d.under(above[i])
		}
	}
	return d
}
