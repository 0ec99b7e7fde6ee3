package hybrid

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// Finish waits for the result. If ctx ends first, nothing is taken.
func (x *All) Finish(ctx context.Context) AllDecision {
	select {
	case <-x.done:
		return x.result()
	default:
	}
	switch x.e.loops.await(ctx, x.done) {
	case waitDone:
	case waitOverdue:
		x.sent.timeOut(x.e.Now())
		<-x.done
	case waitCanceled:
		if x.state.CompareAndSwap(running, canceled) {
			x.e.stats.Canceled.Add(1)
			gaveUp := []Decision{{Source: SourceDeny, Err: ctx.Err()}}
			return AllDecision{Err: ctx.Err(), Decisions: slices.Repeat(gaveUp, x.takes)}
		}
	}
	return x.result()
}

// result counts and describes what was decided.
func (x *All) result() AllDecision {
	all := AllDecision{OK: x.state.Load() == passed}
	for i := range x.parts {
		x.parts[i].capWait()
	}
	x.describeRefusals(&all)
	if all.Err != nil {
		x.failAll(&all)
	} else {
		x.recordParentDenials()
		x.count(all.OK)
	}
	all.Decisions = x.decisions()
	return all
}

// describeRefusals sums up the parts that have refused.
func (x *All) describeRefusals(all *AllDecision) {
	for i := range x.parts {
		p := &x.parts[i]
		if !p.refused() {
			continue
		}
		all.RetryAfter = max(all.RetryAfter, p.result.RetryAfter)
		all.Err = cmp.Or(all.Err, p.result.Err)
		if !slices.Contains(all.Violated, p.def.Limit) {
			all.Violated = append(all.Violated, p.def.Limit)
		}
	}
}

// failAll describes a take-all that ends with an error: no part has passed, and no limit is known to refuse.
func (x *All) failAll(all *AllDecision) {
	all.RetryAfter = waitWithError(all.RetryAfter)
	all.Violated = nil
	if errors.Is(all.Err, ErrUndecided) {
		x.e.stats.Unavailable.Add(1)
	}
	for i := range x.parts {
		p := &x.parts[i]
		p.result.OK = false
		if p.advisory() {
			p.result.Err = nil
		}
	}
}

// count counts the decisions of the parts. In a refusal, a part that would have passed counts as nothing.
func (x *All) count(allPassed bool) {
	for i := range x.parts {
		if p := &x.parts[i]; allPassed || !p.result.OK {
			p.count()
		}
	}
}

// decisions returns one decision for each take: that of its own key, merged with those of its parents.
func (x *All) decisions() []Decision {
	all := make([]Decision, x.takes)
	for i, k := range x.links {
		p := &x.parts[k.part]
		ownKey := i == 0 || x.links[i-1].take != k.take
		if ownKey {
			all[k.take] = p.result
		} else if !p.advisory() {
			all[k.take].under(p.result)
		}
	}
	return all
}
