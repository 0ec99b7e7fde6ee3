package hybrid

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/catalog"
	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/spec"
)

// This file connects package kv to the engine, and turns the Redis port's throttles into limits.

// Values returns the engine's key-value store.
func (e *Engine) Values() *kv.Values { return &e.values }

func (e *Engine) initValues() {
	e.values.Init(kvhost.Config{
		Network:         e.cfg.Network,
		Members:         e.members,
		Owner:           e.owner,
		Forward:         e.forwarder,
		Budget:          e.budget,
		Stats:           &e.stats,
		Lease:           e.cfg.ttl(),
		Env:             e.env,
		Closed:          e.closed,
		ReplyTimeout:    e.replyTimeout,
		Stale:           e.stale,
		Evictor:         &e.evictor,
		ForgetThrottle:  e.forgetThrottle,
		ForgetThrottles: e.forgetThrottles,
		ErrClosed:       ErrClosed,
		ErrUnavailable:  ErrUnavailable,
		ErrUnreachable:  ErrUnreachable,
	})
}

// isImplicit reports whether a limit exists without being defined. Each request carries a complete quota, from which
// any node can build the policy, so there is no definition that could change or differ between nodes.
// Keys may be any bytes, and denials are not kept in the history. The only such limit is that of the throttles.
func isImplicit(limit string) bool { return limit == budget.ThrottleTable }

// throttleBytes is the approximate size of a cached throttle.
const throttleBytes = 1536

// throttles caches a handle for each quota that is in use. All handles belong to one limit, so a key keeps its usage
// when a client changes the quota, and a reset applies under every quota.
type throttles struct {
	once    sync.Once // defines root
	root    *Limiter
	handles lazymap.Map[throttle, *catalog.Recent]
}

type throttle struct {
	burst, count int64
	period       time.Duration
	mode         spec.Mode
}

// Throttle returns a token bucket that holds burst tokens and gains count in each period. Its keys come from
// kv.ThrottleKey. With strict, or if the cache of throttles is full, the owner decides each take.
// The error wraps spec.ErrInvalidLimit.
func (e *Engine) Throttle(burst, count int64, period time.Duration, strict bool) (*Limiter, error) {
	all := &e.throttles
	t := throttle{burst: burst, count: count, period: period, mode: spec.Auto}
	plan := "hybrid" // records and state files have this name, so it does not follow that of the mode
	if strict {
		t.mode, plan = spec.Strict, "strict"
	}
	if recent, ok := lazymap.Load(&all.handles, t); ok {
		return handleOf(recent.Use()), nil
	}
	s := spec.Spec{Name: budget.ThrottleTable, Rate: bucket.Per(count, period), Burst: burst, Mode: t.mode}
	if burst < 1 { // in a Spec, 0 would mean the default
		return nil, spec.Errorf(s.Name, "burst is %d; it must be at least 1", burst)
	}
	if err := spec.Check(&s, nil, nil); err != nil {
		return nil, err
	}
	all.once.Do(func() { all.root, _ = e.Define(s) }) // s is valid
	q := Quota{Plan: plan, Rates: quota.Pack(s.Rate), Burst: burst}
	l := handleOf(all.root.catalog.Detached(q, s))
	cacheFull := int64(lazymap.Len(&all.handles))*throttleBytes >= e.budget.ForThrottles()
	if cacheFull {
		l.def.Load().Transient = true
		return l, nil
	}
	recent, known := lazymap.LoadOrStore(&all.handles, t, &catalog.Recent{Variant: &l.variant})
	if !known {
		e.budget.Add(budget.Definitions, throttleBytes)
	}
	return handleOf(recent.Variant), nil
}

// findImplicit returns the handle of the implicit limit for a quota, or nil. The plan of the quota names the mode.
func (e *Engine) findImplicit(q Quota) *Limiter {
	rates := q.Rates.List()
	if len(rates) != 1 {
		return nil
	}
	l, _ := e.Throttle(q.Burst, rates[0].Count, rates[0].Per, q.Plan == spec.Strict.String())
	return l
}

// sweep drops the handles that were not used since the last sweep.
func (all *throttles) sweep(b *budget.Budget) {
	for t, recent := range lazymap.All(&all.handles) {
		if recent.Age() {
			lazymap.Delete(&all.handles, t)
			b.Add(budget.Definitions, -throttleBytes)
		}
	}
}

// forgetThrottle is kvhost.Config.ForgetThrottle.
func (e *Engine) forgetThrottle(r owner.Request) {
	l, ok := e.Lookup(budget.ThrottleTable)
	if !ok {
		return
	}
	e.allowances.Forget(&r)
	e.failover.DropShare(&r)
	if entry := l.grants.Find(r.Key); entry != nil {
		entry.Invalidate(e.Now())
		e.returnGrant(entry, owner.Recall{}, e.Now())
	}
}

// forgetThrottles is kvhost.Config.ForgetThrottles.
func (e *Engine) forgetThrottles(match func(key string) bool) {
	l, ok := e.Lookup(budget.ThrottleTable)
	if !ok || e.alone() {
		return
	}
	e.allowances.Drop(budget.ThrottleTable, match)
	for _, entry := range e.grants.Entries() {
		if l.grants.Find(entry.Key) == entry && match(entry.Key) {
			e.values.ForgetThrottle(entry.Key)
		}
	}
}
