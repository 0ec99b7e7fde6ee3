package hybrid

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/catalog"
	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/stats"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/costs"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// Limit is a handle on a limit under one of its quotas. It remains valid when the limit is redefined, and is safe for
// concurrent use. Get one from Engine.Define.
type Limit struct {
	*family
	def     atomic.Pointer[definition]
	variant catalog.Variant
	wrapper any // see Wrapper
}

// handleOf returns the handle that contains v, or nil if v is nil.
func handleOf(v *catalog.Variant) *Limit {
	if v == nil {
		return nil
	}
	l, _ := v.Handle.(*Limit)
	return l
}

// family is the state that all handles of a limit share.
type family struct {
	e       *Engine
	root    *Limit // the handle for the default quota
	gone    atomic.Bool
	catalog catalog.Catalog
	grants  grant.Table
	stats   *stats.Limit
	costs   atomic.Pointer[costs.Table]
	serial  uint64 // from 1; changes if the limit is removed and defined again

	hadVariants atomic.Bool // some node has used a quota that the definition does not list
	scan        prefixScan

	onOverrides  atomic.Pointer[func()]
	onTokensBack atomic.Pointer[func(key string)]
	easedAt      atomic.Int64 // see ParentEasedSince
}

// definition is the compiled Spec of one handle. Replacing it invalidates all escrow that was issued under it.
type definition struct {
	owner.Policy
	spec        spec.Compiled
	limit       *Limit // keeps an inline limit alive while a debt refers to this policy
	parent      *Limit
	private     bool                           // see Engine.placesPrivately
	ownSource   Source                         // of a decision that this node makes as the key's owner
	givesGrants bool                           // owners may issue grants for hot keys
	shares      atomic.Pointer[[]owner.Policy] // see Engine.share
}

// catalogHost implements [catalog.Host] without adding methods to Limit.
type catalogHost struct{ *family }

func (h catalogHost) NewVariant() *catalog.Variant {
	l := &Limit{family: h.family}
	l.variant.Handle = l
	return &l.variant
}

func (catalogHost) Define(v *catalog.Variant, s spec.Spec) *spec.Compiled {
	return &handleOf(v).define(s).spec
}

func (h catalogHost) Hash(key string) uint64 { return h.hashOf(key) }

// Define makes a limit, or changes the limit of the same name while it is in use. Usage carries over, capped at
// the new capacity. The error wraps ErrSpec.
func (e *Engine) Define(s spec.Spec) (*Limit, error) {
	e.defining.Lock()
	defer e.defining.Unlock()
	if err := spec.Check(&s, e.specOf(s.Name), e.specOf); err != nil {
		return nil, err
	}
	s = s.WithDefaults()
	l, exists := e.Lookup(s.Name)
	if !exists {
		l = e.newLimit(stats.NewLimit(s.Name, e.Now()))
	}
	// The costs are kept apart, so that a change of costs alone ends no credit.
	l.costs.Store(costs.New(s.Costs))
	s.Costs = nil
	if d := l.def.Load(); exists && d.spec.Equal(s) && d.parent == l.Parent() {
		return l, nil
	}
	if e.changesStanding(&s) {
		// Once before, so that no node gets credit under the new definition too early. Once after, for the survey.
		e.lowBalance.Restart()
		defer e.loops.wake()
		defer e.lowBalance.Restart()
	}
	l.catalog.Define(s)
	l.easedAt.Store(e.Now())
	lazymap.Store(&e.limits, s.Name, l)
	return l, nil
}

// changesStanding says that the standing credit of other nodes may not fit a new definition.
func (e *Engine) changesStanding(s *spec.Spec) bool {
	if e.lowBalance.Nodes() == 0 {
		return false
	}
	if old, ok := e.Lookup(s.Name); ok {
		return old.mayHaveStanding() || anyStanding(s)
	}
	if isImplicit(s.Name) || s.Name == InlineLimits {
		return false
	}
	return e.acceptedUnknown.Load() || e.owner.Store.Has(s.Name)
}

// mayHaveStanding says that nodes may get standing credit under the limit, or under any of its plans.
func (l *Limit) mayHaveStanding() bool {
	return l.hadVariants.Load() || anyStanding(l.Current())
}

func (e *Engine) newLimit(counts *stats.Limit) *Limit {
	f := &family{e: e, serial: e.serials.Add(1), stats: counts}
	l := handleOf(f.catalog.Init(catalogHost{f}))
	l.root = l
	l.grants.Count = l.countLocal
	l.grants.CountBlocked = l.countBlocked
	return l
}

// define installs a new definition for this handle.
func (l *Limit) define(valid spec.Spec) *definition {
	s, _ := spec.Compile(valid) // the definition has been checked
	if s.DryRun {
		l.e.overflow.hadDryRun.Store(true)
	}
	rule := s.Rule
	d := &definition{Policy: owner.NewPolicy(s.Name, l.Quota(), rule), spec: s, limit: l}
	d.private = l.e.placesPrivately(s.Name)
	if !l.e.alone() {
		setStanding(&s, &d.Policy)
	}
	// An average that hears of spent credit a tick late would keep its high speed for one more slice.
	averages := s.BurstTime > 0
	// A grant costs a report in each tick. Beside standing credit, that pays only if each tick refills a token.
	tooSlow := d.HasAllowance && rule.PerSecond()*l.e.cfg.Tick.Seconds() < 1
	d.givesGrants = s.Mode == spec.Hybrid && !averages && !tooSlow
	d.NeedsBackup = s.Fallback == spec.FallbackWait && !l.e.alone()
	d.Split = l.splits(&s)
	if s.Mode != spec.Hybrid && !d.Split && !l.e.alone() {
		d.ownSource = SourceOwner
	}
	d.parent, _ = l.e.Lookup(s.Parent)
	if old := l.def.Load(); old != nil {
		d.Replace(&old.Policy, l.e.Now())
	}
	l.def.Store(d)
	l.e.markActive() // the tick must sweep the limits that requests carry
	return d
}

// Lookup finds a limit that was defined on this node.
func (e *Engine) Lookup(name string) (*Limit, bool) {
	if l, ok := lazymap.Load(&e.limits, name); ok {
		return l, true
	}
	l := handleOf(e.inline.Find(catalog.Key{Text: name}))
	return l, l != nil
}

// Names lists the names under which statistics count, in no order.
func (e *Engine) Names() (names []string) {
	for name := range lazymap.All(&e.limits) {
		names = append(names, name)
	}
	return names
}

// Specs lists the definitions of all named limits, in no order.
func (e *Engine) Specs() (specs []spec.Spec) {
	for name, l := range lazymap.All(&e.limits) {
		if !isImplicit(name) && name != InlineLimits {
			specs = append(specs, l.Spec())
		}
	}
	return specs
}

// Spec returns the limit's present definition, with its defaults.
func (l *Limit) Spec() spec.Spec {
	s := spec.Clone(*l.Current())
	s.Costs = l.Costs().Map()
	return s
}

// Current is Spec without the copy, and without Costs. The caller must not change it. Another pointer means another
// definition.
func (l *Limit) Current() *spec.Spec { return &l.def.Load().spec.Spec }

// Costs returns the present costs of routes. Another pointer may mean other costs.
func (l *Limit) Costs() *costs.Table { return l.costs.Load() }

// Capacity is Spec.Capacity of the present definition.
func (l *Limit) Capacity() int64 { return l.def.Load().spec.Capacity }

// find returns the handle that applies to a key under a quota, or nil if this node lacks the limit or the quota.
func (e *Engine) find(limit string, q Quota, key string) *Limit {
	if isImplicit(limit) {
		return e.findImplicit(q)
	}
	if l, ok := e.Lookup(limit); ok {
		return l.ForQuota(q, key)
	}
	return nil
}

// findOrDefault is like find, but the limit's own quota stands in for an unknown one.
func (e *Engine) findOrDefault(limit string, q Quota, key string) *Limit {
	if l := e.find(limit, q, key); l != nil {
		return l
	}
	return e.find(limit, Quota{}, key)
}

// policyFor returns this node's policy for a key under a quota, or nil.
func (e *Engine) policyFor(limit string, q Quota, key string) *owner.Policy {
	if isImplicit(limit) { // its quotas never change, so requests and records have the right policy
		return nil
	}
	if l := e.find(limit, q, key); l != nil {
		return &l.def.Load().Policy
	}
	return nil
}

// removal is a limit that was removed here. Other nodes hear of that later, and may hand its records over until then.
type removal struct {
	name string
	at   int64
}

// removalSpreads is more time than a removal needs to reach every node.
const removalSpreads = int64(5 * time.Second)

// Remove forgets a limit and all its keys, without looking at them. Requests through an old handle get ErrClosed.
func (e *Engine) Remove(name string) bool {
	e.defining.Lock()
	defer e.defining.Unlock()
	l, ok := lazymap.Delete(&e.limits, name)
	if !ok {
		return false
	}
	l.gone.Store(true)
	e.grants.Close(&l.grants)
	if l.mayHaveStanding() { // other nodes may go on for a moment, and a new definition must know of that
		e.acceptedUnknown.Store(true)
	}
	if l.def.Load().Permits {
		e.permits.RemoveFunc(func(p *permitEntry) bool { return p.Key.Limit == l })
	}
	e.owner.Store.Drop(name, 0)
	if !e.alone() {
		e.split.Store.Drop(name, 0)
		e.failover.Drop(name)
		e.allowances.Drop(name)
		e.removed = append(e.removed, removal{name, e.Now()})
	}
	e.markActive()
	return true
}

func (e *Engine) tickLimits(now int64) {
	e.tickInline(now)
	for _, l := range lazymap.All(&e.limits) {
		l.expireOverrides(now)
	}
	e.tickStats(now)
	e.dropRemoved(now)
}

// maxDropsPerTick bounds the work of dropRemoved.
const maxDropsPerTick = 100

// dropRemoved drops the records of removed limits once more, because other nodes may have handed some over meanwhile.
func (e *Engine) dropRemoved(now int64) {
	if !e.defining.TryLock() { // a large definition takes long, and the tick must not wait for it
		return
	}
	defer e.defining.Unlock()
	for range min(len(e.removed), maxDropsPerTick) {
		oldest := e.removed[0]
		if now < oldest.at+removalSpreads {
			return
		}
		if _, definedAgain := e.Lookup(oldest.name); !definedAgain {
			e.owner.Store.Drop(oldest.name, oldest.at)
		}
		e.removed = e.removed[1:]
	}
}

// CheckAll returns the errors that Define would give if all specs were defined and the limits in gone removed.
// It returns nil if all are good, and otherwise one entry for each. A name in both lists is removed first.
// CheckAll changes nothing. The caller keeps others from defining limits until it has done so itself.
func (e *Engine) CheckAll(specs []spec.Spec, gone []string) []error {
	next := make(map[string]*spec.Spec, len(specs)+len(gone))
	for _, name := range gone {
		next[name] = nil
	}
	for i := range specs {
		next[specs[i].Name] = &specs[i]
	}
	find := func(name string) *spec.Spec {
		if s, ok := next[name]; ok {
			return s
		}
		return e.specOf(name)
	}
	var errs []error
	for i := range specs {
		old := e.specOf(specs[i].Name)
		if slices.Contains(gone, specs[i].Name) {
			old = nil
		}
		if err := spec.Check(&specs[i], old, find); err != nil {
			if errs == nil {
				errs = make([]error, len(specs))
			}
			errs[i] = err
		}
	}
	return errs
}

// Allowance returns the tokens of a key that each of so many nodes may spend without asking the key's owner.
// The tokens are 0 if the burst is too small for the number of nodes. eligible is false if the limit has no standing
// credit with any burst. Plans are not looked at.
func Allowance(s spec.Spec, nodes int) (tokens int64, eligible bool) {
	c, err := spec.Compile(s)
	if err != nil {
		return 0, false
	}
	policy := owner.NewPolicy(s.Name, Quota{}, c.Rule)
	setStanding(&c, &policy)
	return policy.Allowance(nodes), policy.HasAllowance
}

// anyStanding reports whether the limit or one of its plans is eligible for standing credit.
func anyStanding(s *spec.Spec) bool {
	if _, eligible := Allowance(*s, 0); eligible {
		return true
	}
	for plan := range spec.Variants(s) {
		if _, eligible := Allowance(plan, 0); eligible {
			return true
		}
	}
	return false
}

// setStanding says in the policy whether nodes get standing credit, and how much beyond the limit.
func setStanding(c *spec.Compiled, policy *owner.Policy) {
	policy.HasAllowance = c.Mode == spec.Hybrid && c.Fallback != spec.FallbackWait && owner.SupportsAllowance(policy.Rule)
	if policy.HasAllowance {
		policy.Overshoot = int64(c.Overshoot * float64(c.Capacity))
	}
}
