package inspector

import (
	"context"
	"errors"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// permitRetry is the RetryAfter of a key without a free permit. A permit may come back at any time.
const permitRetry = 100 * time.Millisecond

// probe builds the Explanation of one key. It also holds the facts that only the text needs.
type probe struct {
	inspect.Explanation
	own         bool // the key is the one that was requested, and does not only contain it
	speculative bool // nothing says that the limit knows the key

	denied, dryDenied hybrid.Denials

	limit               *spec.Spec // nil: this node does not have the limit
	applied             *spec.Spec // the limit under the quota of the key, as its owner enforces it
	defined             *spec.Spec // the same, as this node defines it
	state               hybrid.State
	guarantee           *hybrid.State // nil: the key has none, or its owner did not respond
	hasOwner            bool          // one of several nodes decides for the key
	hasShares           bool          // state describes only this node's share
	adopted             bool          // this server has the limit from its instances
	planIsOld           bool          // the key is full, and its quota is that of its last denial
	recordShowsQuota    bool          // the key has a record, with the quota that its last request chose
	quotaOverride       *Override     // of the definition or of SetOverride; nil: none
	block               *Override     // nil: none
	ownWait             time.Duration
	blockWait           time.Duration
	parent              string // the parent with the longest wait; "": none must be waited for
	parentWait          time.Duration
	parentBlocks        []*Override
	unresponsiveParents []string
}

func (k *probe) setDenials(total *hybrid.Denials) {
	if total.DryRun {
		k.dryDenied = *total
		return
	}
	k.denied = *total
	k.Denials = total.Count
	k.LastDenied = total.Last.Time()
}

func (k *probe) foundNothing() bool { return k.speculative && !k.InUse }

func (k *probe) maySeeRequests() bool { return k.InUse || k.Unresponsive || k.lastDenials().Count > 0 }

// run gathers the facts.
func (k *probe) run(ctx context.Context, x *Inspector) {
	k.Source = inspect.FromLimit
	k.Verdict = inspect.VerdictUnknown
	k.LastCost = k.lastDenials().Cost
	l, ok := x.lookup(k.Limit)
	if !ok {
		return
	}
	k.limit = l.Current()
	k.DryRun = k.limit.DryRun
	k.hasShares = l.HasShares(k.Key)
	k.hasOwner = x.parts.Engine.Info().MemberCount > 1 && !k.hasShares
	k.findOverrides(x, l)
	k.peek(ctx, l)
	if k.foundNothing() {
		return
	}
	k.peekAtParents(ctx, x, l)
	if k.Key == k.Limit { // a parent has one key, and this is it
		k.Shared = x.collectActivity(ctx, activityRequest{Limit: k.Limit, Keys: []string{k.Key}}).IsParent
	}
	k.RetryAfter = k.parentWait
	if !k.DryRun {
		k.RetryAfter = max(k.RetryAfter, k.ownWait, k.blockWait)
	}
	ownIsUnknown := (k.Unresponsive || k.usesOnlyOtherShares()) && !k.DryRun
	switch {
	case k.Blocked && !k.DryRun:
		k.Verdict = inspect.VerdictBlocked
	case k.RetryAfter > 0:
		k.Verdict = inspect.VerdictDenied
	case !ownIsUnknown && len(k.unresponsiveParents) == 0:
		k.Verdict = inspect.VerdictAllowed
	}
}

// withAuthor adds to an override of a limit who has set it, and when.
func (in *Inspector) withAuthor(limit string, o spec.Override) *Override {
	if stored := in.Override(limit, o); stored != nil {
		if o.Until.IsZero() && stored.Displaced != nil { // the timed override does not fit the limit
			return stored.Displaced
		}
		return stored
	}
	return &Override{Limit: limit, Override: o} // it has ended a moment ago
}

// findOverrides finds the block of the key, and the override that sets its quota.
func (k *probe) findOverrides(x *Inspector, l *hybrid.Limiter) {
	switch o, origin := l.QuotaOverrideFor(k.Key); origin {
	case spec.InDefinition:
		k.Source = inspect.FromDefinitionOverride
		k.quotaOverride = &Override{Limit: k.Limit, Override: o}
	case spec.AtRunTime:
		k.Source = inspect.FromOverride
		k.quotaOverride = x.withAuthor(k.Limit, o)
		k.Override = &inspect.Target{Key: o.Key, Prefix: o.Prefix}
	case spec.NoOverride:
	}
	if o, _ := l.OverrideFor(k.Key); o.Block {
		k.Blocked = true
		k.blockWait = l.BlockedFor(k.Key)
		k.block = x.withAuthor(k.Limit, o)
		k.Block = &inspect.Target{Key: o.Key, Prefix: o.Prefix}
	}
}

// peek queries the owner of the key. A key in use has its plan in its record. A full key has no record, so the plan of
// its last denial is the best guess.
func (k *probe) peek(ctx context.Context, l *hybrid.Limiter) {
	state, quota, err := hybrid.Peek(ctx, l, k.Key, k.LastCost)
	k.Unresponsive = err != nil
	hasRecord := !k.Unresponsive && state.ResetAfter > 0
	k.InUse = k.InUse || hasRecord
	switch {
	case k.quotaOverride != nil:
		k.Plan = k.quotaOverride.Plan
	case hasRecord:
		l = k.choosePlan(l, quota)
		k.recordShowsQuota = quota.Chosen() || quota == hybrid.QuotaID{} // otherwise it has that of a former override
	default:
		l = k.choosePlan(l, k.lastDenials().Quota)
		k.planIsOld = k.Source != inspect.FromLimit
	}
	// The owner may define a plan otherwise than this node, and says so only if it is asked under that plan.
	if l.Quota().Chosen() && !k.Unresponsive {
		state, _, err = hybrid.Peek(ctx, l, k.Key, k.LastCost)
		k.Unresponsive = err != nil
	}
	k.applied = &l.LimitFor(k.Key).Spec
	k.defined, k.Algorithm = l.For(k.Key).Current(), string(k.applied.Algorithm)
	if g := l.Guarantee(k.Key); g != nil && !k.foundNothing() {
		if left, _, err := hybrid.Peek(ctx, g, k.Key, k.LastCost); err == nil {
			k.guarantee = &left
		}
	}
	k.Quota = spec.DescribeQuota(k.applied)
	k.Burst = k.applied.Capacity()
	k.state = state
	if k.Unresponsive {
		return
	}
	k.Remaining = state.Remaining
	k.Rates = hybrid.RateUsages[inspect.RateUsage](state.Rates)
	if len(k.Rates) > 1 {
		k.Burst = state.Burst
	}
	k.Spent = state.Spent
	k.Held = state.Held
	k.ResetAfter = state.ResetAfter
	k.ownWait = state.RetryAfter
	if k.lacksPermit() {
		k.ownWait = permitRetry
	}
}

// debt returns the key's usage beyond its burst, or 0 if that is unknown.
func (k *probe) debt() (most int64) {
	for _, u := range k.Rates {
		most = max(most, u.Used-u.Limit)
	}
	return most
}

// usesOnlyOtherShares reports whether the requests of a key in mode split go to other nodes, such as the instances of
// this server. The full share here then says nothing about the next one.
func (k *probe) usesOnlyOtherShares() bool {
	return k.limit.Mode == model.Split && k.InUse && !k.Unresponsive && k.state.ResetAfter == 0
}

func (k *probe) lacksPermit() bool {
	return k.limit.Algorithm == spec.Concurrency && k.state.Held > 0 && k.state.Remaining == 0
}

func (k *probe) lastDenials() *hybrid.Denials {
	if k.dryDenied.Last > k.denied.Last {
		return &k.dryDenied
	}
	return &k.denied
}

// choosePlan returns the handle for the plan of a record or a denial, if a caller could still choose that plan. It sets
// Plan and Source.
func (k *probe) choosePlan(l *hybrid.Limiter, q hybrid.QuotaID) *hybrid.Limiter {
	requested := q.RequestedFields()
	if plan, ok := l.LookupPlan(q.Plan); ok && q.Plan != "" {
		l = plan
		k.Plan = q.Plan
		k.Source = inspect.FromPlan
	}
	if spec.IsZero(requested) {
		return l
	}
	withQuota, err := l.PreviewWith(requested)
	if err != nil { // the limit has changed since
		return l
	}
	k.Source = inspect.FromRequest
	return withQuota
}

// peekAtParents finds the parent that holds the key back longest, and the blocks of all parents.
func (k *probe) peekAtParents(ctx context.Context, x *Inspector, l *hybrid.Limiter) {
	for range spec.MaxParents {
		l = l.Parent()
		if l == nil {
			return
		}
		name := l.Current().Name // the parent has one key, and this is it
		if l.Current().DryRun {
			continue
		}
		state, _, err := hybrid.Peek(ctx, l, name, k.LastCost)
		wait := l.BlockedFor(name)
		if o, _ := l.OverrideFor(name); o.Block {
			k.parentBlocks = append(k.parentBlocks, x.withAuthor(name, o))
		}
		switch {
		case errors.Is(err, hybrid.ErrUnknownLimit): // the parent was removed
			wait = bucket.Never
		case err != nil:
			k.unresponsiveParents = append(k.unresponsiveParents, name)
		case k.guarantee != nil && state.RetryAfter != bucket.Never:
			wait = max(wait, min(state.RetryAfter, k.guarantee.RetryAfter))
		default:
			wait = max(wait, state.RetryAfter)
		}
		if wait > k.parentWait {
			k.parent, k.parentWait = name, wait
		}
	}
}
