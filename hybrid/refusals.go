package hybrid

import (
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/denials"
	"github.com/jatah-io/jatah/internal/lazymap"
)

type (
	// Refusals says how often and when a node has refused one key under one limit.
	Refusals = denials.Refusals
	// RefusalGap says up to when a node may have forgotten refusals for lack of room. Its Group is the name of a
	// limit, InlineLimits, or "" for any limit.
	RefusalGap = denials.Gap
)

// The values of Refusals.Cause.
const (
	RefusedByAmounts  = denials.ByAmounts
	RefusedByCost     = denials.ByCost
	RefusedByParent   = denials.ByParent
	RefusedByFallback = denials.ByFallback
	RefusedByBlock    = denials.ByBlock
)

// Refusals returns the refusals that match, of those that this node remembers. match runs under a lock.
// But for the gaps, the node knows all its refusals from the time since on, in ns since 1970.
func (e *Engine) Refusals(match func(*Refusals) bool) (found []Refusals, gaps []RefusalGap, since int64) {
	e.CountAll()
	found, gaps = e.refused.Find(match)
	return found, gaps, max(e.started, e.Now()-int64(denials.Keep))
}

// AdoptRefusals remembers the refusals of a node that leaves. It ignores those that no node can have made.
func (e *Engine) AdoptRefusals(list []Refusals) {
	now := e.Now()
	for _, r := range list {
		quotaBytes := len(r.Quota.Plan) + len(r.Quota.Rates)
		validTexts := CheckKey(r.Key) == nil && len(r.Limit) <= maxInlineText && quotaBytes <= maxInlineText
		validTimes := r.First <= r.Last && r.Last > now-int64(denials.Keep)
		if !validTexts || !validTimes || r.Count < 1 {
			continue
		}
		r.First = min(r.First, now) // the other node's clock may be ahead
		r.Last = min(r.Last, now)
		group := InlineLimits
		if _, named := lazymap.Load(&e.limits, r.Limit); named {
			group = r.Limit
		}
		e.refused.Note(group, &r)
	}
}

// remember notes n refusals of a key. For a decision that took no lock, the tick calls it.
func (def *definition) remember(key string, n int64, cause denials.Cause) {
	if n == 0 || def.Limit == ThrottleLimit {
		return
	}
	l := def.limit
	now := l.e.Now()
	r := Refusals{Limit: def.Limit, Key: key, Quota: def.Quota, Cause: cause, Count: n, First: now, Last: now}
	r.DryRun = def.spec.DryRun && cause != denials.ByParent
	l.e.refused.Note(l.stats.name, &r)
}

// causeOf says why a decision is a refusal.
func causeOf(d *Decision) denials.Cause {
	switch {
	case d.Blocked:
		return denials.ByBlock
	case d.Source == SourceDeny || d.Source == SourceShare:
		return denials.ByFallback
	case d.RetryAfter == bucket.Never:
		return denials.ByCost
	}
	return denials.ByAmounts
}

// rememberParents notes the keys that only a parent has refused. Their own limits count no refusal.
func (x *All) rememberParents() {
	var own link // the first link of the present take
	done := false
	for i, k := range x.links {
		if i == 0 || k.take != own.take {
			own = k
			onlyLooks := x.parts[k.part].N == 0
			done = onlyLooks || x.parts[k.part].refused()
		} else if !done && x.parts[k.part].refused() {
			p := &x.parts[own.part]
			p.def.remember(p.Key, 1, denials.ByParent)
			done = true
		}
	}
}

// expireRefusals forgets old refusals, once a minute.
func (e *Engine) expireRefusals(now int64) {
	if now-e.refusalsExpiredAt >= int64(time.Minute) {
		e.refusalsExpiredAt = now
		e.refused.Expire(now)
	}
}
