package hybrid

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/stats"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/costs"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// Limit is a handle on one limit of an engine, or on one of its variants: see quota.go. It stays valid while the
// definition changes. Get it from Engine.Define. It is safe for concurrent use.
type Limit struct {
	*family
	def    atomic.Pointer[definition]
	days   atomic.Pointer[dayVariants] // see onDay
	unfit  atomic.Bool                 // a variant whose quota does not fit the definition of its limit: see Spec.resolve
	handle any                         // see Wrapper
}

// family is what a limit and its variants share.
type family struct {
	e      *Engine
	root   *Limit
	serial uint64                    // from 1; a limit that is removed and defined again has another one
	plans  atomic.Pointer[planTable] // nil: neither plans nor overrides
	grants grant.Table
	gone   atomic.Bool
	stats  *stats.Limit
	costs  atomic.Pointer[costs.Table]

	overrides atomic.Pointer[overrideTable]    // that of runTime; nil while it is empty
	runTime   atomic.Pointer[runTimeOverrides] // nil: none was ever set

	variants    *variants   // allocated apart, so that their cleanups do not keep the family alive
	hadVariants atomic.Bool // some node has used a quota that the definition does not list

	onOverrides  atomic.Pointer[func()]
	onTokensBack atomic.Pointer[func(key string)]
	easedAt      atomic.Int64 // see ParentEasedSince
}

// definition is the compiled Spec of one quota. A change makes a new one, which ends all credit of the old one.
type definition struct {
	owner.Policy
	spec        spec.Compiled
	limit       *Limit // keeps an inline limit alive while a debt points to this policy
	parent      *Limit
	private     bool                           // see Engine.placesPrivately
	ownSource   Source                         // of a decision that this node makes as the key's owner
	givesCredit bool                           // owners may grant credit for busy keys
	shares      atomic.Pointer[[]owner.Policy] // in mode Split, by rank
}

// planTable has the plans and the overrides of a definition. It never changes.
type planTable struct {
	byName    map[string]*Limit
	overrides *overrideTable // nil: none
}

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
	l.define(Quota{}, s)
	l.variants.each(func(variant *Limit) { variant.derive(variant.Quota()) })
	l.plans.Store(l.newPlanTable(&s))
	l.easedAt.Store(e.Now())
	lazymap.Store(&e.limits, s.Name, l)
	return l, nil
}

// newPlanTable returns the table for a definition, or nil if that has neither plans nor overrides.
func (l *Limit) newPlanTable(s *spec.Spec) *planTable {
	if len(s.Plans) == 0 && len(s.Overrides) == 0 {
		return nil
	}
	plans := make(map[string]*Limit, len(s.Plans))
	for name := range s.Plans {
		plans[name] = l.variant(Quota{Plan: name})
	}
	table := &overrideTable{}
	var prefixes *prefixTree
	for i := range s.Overrides {
		o := &s.Overrides[i]
		if o.Prefix != "" {
			prefixes, _ = prefixes.with(o.Prefix, l.entryFor(o))
		} else {
			table.setKey(o.Key, l.hashOf(o.Key), l.entryFor(o))
		}
	}
	table.prefixes.Store(prefixes)
	return &planTable{byName: plans, overrides: table.orNil()}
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
	l := &Limit{family: &family{e: e, serial: e.serials.Add(1), stats: counts, variants: new(variants)}}
	l.root = l
	l.grants.Count = l.countLocal
	l.grants.CountBlocked = l.countBlocked
	return l
}

func (l *Limit) define(q Quota, valid spec.Spec) {
	s, _ := spec.Compile(valid) // the definition has been checked
	if s.DryRun {
		l.e.overflow.hadDryRun.Store(true)
	}
	rule := s.Rule
	d := &definition{Policy: owner.NewPolicy(s.Name, q, rule), spec: s, limit: l}
	d.private = l.e.placesPrivately(s.Name)
	if !l.e.alone() {
		setStanding(&s, &d.Policy)
	}
	// An average that hears of spent credit a tick late would keep its high speed for one more slice.
	averages := s.BurstTime > 0
	// A grant costs a report in each tick. Beside standing credit, that pays only if each tick refills a token.
	tooSlow := d.HasAllowance && rule.PerSecond()*l.e.cfg.Tick.Seconds() < 1
	d.givesCredit = s.Mode == spec.Hybrid && !averages && !tooSlow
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
}

// Lookup finds a limit that was defined on this node.
func (e *Engine) Lookup(name string) (*Limit, bool) {
	if l, ok := lazymap.Load(&e.limits, name); ok {
		return l, true
	}
	l := e.inline.find(inlineKey{text: name})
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
		l.dropEnded(now)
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
