package inspect

import (
	"context"
	"errors"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// permitRetry is the RetryAfter of a key without a free permit. A permit may come back at any time.
const permitRetry = 100 * time.Millisecond

// look is an Explanation with the facts that only its sentences need.
type look struct {
	Explanation
	own   bool // the key is the one that was asked for, and does not only contain it
	guess bool // nothing says that the limit knows the key

	refused, dryRefused hybrid.Denials

	limit         *spec.Spec // nil: this node does not have the limit
	state         hybrid.State
	planIsOld     bool      // the key is full, and its amounts are those of its last refusal
	amountsBy     *Override // of the definition or of SetOverride; nil: none
	ownWait       time.Duration
	blockWait     time.Duration
	parent        string // the parent with the longest wait; "": none must be waited for
	parentWait    time.Duration
	silentParents []string
}

func (k *look) addRefusals(r *hybrid.Denials) {
	sum := &k.refused
	if r.DryRun {
		sum = &k.dryRefused
	}
	if sum.Count == 0 {
		*sum = *r
	} else {
		sum.Add(r)
	}
	if !r.DryRun {
		k.Denials = sum.Count
		k.LastDenied = time.Unix(0, sum.Last)
	}
}

func (k *look) foundNothing() bool { return k.guess && !k.InUse }

// lookAt fills in the facts.
func (k *look) lookAt(ctx context.Context, n *Node) {
	k.Source = FromLimit
	l, ok := n.parts.Engine.Lookup(k.Limit)
	if !ok {
		return
	}
	k.limit = l.Current()
	k.Algorithm = k.limit.Algorithm
	k.DryRun = k.limit.DryRun
	k.findOverrides(n, l)
	k.peek(ctx, l)
	if k.foundNothing() {
		return
	}
	k.peekAtParents(ctx, l)
	k.RetryAfter = k.parentWait
	if !k.DryRun {
		k.RetryAfter = max(k.RetryAfter, k.ownWait, k.blockWait)
	}
}

// findOverrides finds the block of the key, and the override that gives it amounts.
func (k *look) findOverrides(n *Node, l *hybrid.Limit) {
	withAuthor := func(o spec.Override) *Override {
		if stored, ok := n.Override(k.Limit, o); ok {
			return &stored
		}
		return &Override{Limit: k.Limit, Override: o} // it has ended a moment ago
	}
	switch o, origin := l.QuotaOverrideFor(k.Key); origin {
	case spec.InDefinition:
		k.Source = FromDefinitionOverride
		k.amountsBy = &Override{Limit: k.Limit, Override: o}
	case spec.AtRunTime:
		k.Source = FromOverride
		k.amountsBy = withAuthor(o)
		k.Override = k.amountsBy
	case spec.NoOverride:
	}
	if o, _ := l.OverrideFor(k.Key); o.Block {
		k.Blocked = true
		k.blockWait = l.BlockedFor(k.Key)
		k.Override = withAuthor(o)
	}
}

// peek asks the owner of the key. A key in use has its plan in its record. A full key has no record, so the plan of
// its last refusal is the best that is known.
func (k *look) peek(ctx context.Context, l *hybrid.Limit) {
	state, quota, err := l.Peek(ctx, k.Key)
	k.Unresponsive = err != nil
	hasRecord := !k.Unresponsive && state.ResetAfter > 0
	k.InUse = k.InUse || hasRecord
	switch {
	case k.amountsBy != nil:
		k.Plan = k.amountsBy.Plan
	case hasRecord:
		l = k.choosePlan(l, quota)
	default:
		l = k.choosePlan(l, k.lastRefusals().Quota)
		k.planIsOld = k.Source != FromLimit
	}
	if k.planIsOld && !k.Unresponsive {
		state, _, err = l.Peek(ctx, k.Key)
		k.Unresponsive = err != nil
	}
	amounts := l.For(k.Key).Current()
	if used := l.ForQuota(quota, k.Key); hasRecord && used != nil { // it has the billing day of the last request
		amounts = used.Current()
	}
	k.Quota = amountsText(amounts)
	k.Burst = amounts.Capacity()
	k.state = state
	if k.Unresponsive {
		return
	}
	k.Remaining = state.Remaining
	k.Spent = state.Spent
	k.Held = state.Reserved + state.Held // a limit has only one of them
	k.ResetAfter = state.ResetAfter
	k.ownWait = state.RetryAfter
	if k.lacksPermit() {
		k.ownWait = permitRetry
	}
}

func (k *look) lacksPermit() bool { return k.state.Held > 0 && k.state.Remaining == 0 }

func (k *look) lastRefusals() *hybrid.Denials {
	if k.dryRefused.Last > k.refused.Last {
		return &k.dryRefused
	}
	return &k.refused
}

// choosePlan returns the handle for the plan of a record or a refusal, as far as a caller can still choose it.
// It sets Plan and Source.
func (k *look) choosePlan(l *hybrid.Limit, q hybrid.Quota) *hybrid.Limit {
	amounts := hybrid.RequestedQuota(q)
	if plan, ok := l.Plan(q.Plan); ok && q.Plan != "" {
		l = plan
		k.Plan = q.Plan
		k.Source = FromPlan
	}
	if amounts.IsZero() {
		return l
	}
	brought, err := l.PreviewWith(amounts)
	if err != nil { // the limit has changed since
		return l
	}
	k.Source = FromRequest
	return brought
}

// peekAtParents finds the parent that holds the key back longest.
func (k *look) peekAtParents(ctx context.Context, l *hybrid.Limit) {
	for range spec.MaxParents {
		l = l.Parent()
		if l == nil {
			return
		}
		name := l.Current().Name // the parent has one key, and this is it
		if l.Current().DryRun {
			continue
		}
		state, _, err := l.Peek(ctx, name)
		wait := l.BlockedFor(name)
		switch {
		case errors.Is(err, hybrid.ErrClosed): // the parent was removed
			wait = bucket.Never
		case err != nil:
			k.silentParents = append(k.silentParents, name)
		default:
			wait = max(wait, state.RetryAfter)
		}
		if wait > k.parentWait {
			k.parent, k.parentWait = name, wait
		}
	}
}
