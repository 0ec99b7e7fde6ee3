package hybrid

import (
	"sync/atomic"
	"time"
	"weak"

	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/costs"
)

// Limit is a handle on one limit of an engine, or on one of its plans. It stays valid while the definition changes.
// Get it from Engine.Define. It is safe for concurrent use.
type Limit struct {
	*family
	def    atomic.Pointer[definition]
	unfit  atomic.Bool // a hidden plan that does not fit the definition of its limit; def may be nil
	handle any         // see Wrapper
}

// family is what a limit and its plans share.
type family struct {
	e      *Engine
	root   *Limit
	serial uint64                    // from 1; a limit that is removed and defined again has another one
	plans  atomic.Pointer[planTable] // nil: neither plans nor overrides
	credit credit.Table
	gone   atomic.Bool
	stats  *limitCounts
	costs  atomic.Pointer[costs.Table]

	overrides atomic.Pointer[overrideTable]    // that of runTime; nil while it is empty
	runTime   atomic.Pointer[runTimeOverrides] // nil: none was ever set

	hadAmounts atomic.Bool // a request has brought amounts: see With

	onOverrides  atomic.Pointer[func()]
	onTokensBack atomic.Pointer[func(key string)]
	easedAt      atomic.Int64 // see ParentEasedSince
}

// definition is the compiled Spec of one plan. A change makes a new one, which ends all credit of the old one.
type definition struct {
	owner.Policy
	spec        compiledSpec
	limit       *Limit // keeps an inline limit alive while a debt points to this policy
	parent      *Limit
	private     bool                           // see Engine.placesPrivately
	ownSource   Source                         // of a decision that this node makes as the key's owner
	givesCredit bool                           // owners may grant credit for busy keys
	shares      atomic.Pointer[[]owner.Policy] // in mode Split, by rank
	days        atomic.Pointer[dayCopies]      // see Limit.onDay
}

// planTable says which plan holds for a key. It never changes.
type planTable struct {
	byName    map[string]*Limit
	overrides *overrideTable // those of the definition; nil: none

	gone []string                       // the plans in byName that the definition no longer has, the oldest first
	held map[string]weak.Pointer[Limit] // older plans that are gone, while a caller has their handles
}

// Define makes a limit, or changes the limit of the same name while it is in use. Used tokens stay used. The error
// wraps ErrSpec.
func (e *Engine) Define(s Spec) (*Limit, error) {
	e.defining.Lock()
	defer e.defining.Unlock()
	if err := check(&s, e.specOf(s.Name), e.specOf); err != nil {
		return nil, err
	}
	s = s.WithDefaults()
	l, exists := e.Lookup(s.Name)
	if !exists {
		l = e.newLimit(&limitCounts{name: s.Name})
		l.stats.init(e.Now())
	}
	// The costs are kept apart, so that a change of costs alone ends no credit.
	l.costs.Store(costs.New(s.Costs))
	s.Costs = nil
	if d := l.def.Load(); exists && d.spec.Equal(s) && d.parent == l.Parent() {
		return l, nil
	}
	if e.changesStanding(&s) {
		// Once before, so that no node gets credit under the new definition too early. Once after, for the survey.
		e.near.Restart()
		defer e.loops.wake()
		defer e.near.Restart()
	}
	l.define("", s)
	if len(s.Plans) > 0 || len(s.Overrides) > 0 || l.plans.Load() != nil {
		l.definePlans(s)
	}
	for name, plan := range l.hiddenPlans {
		plan.define(name, &s)
	}
	l.redefineAmounts(&s)
	l.easedAt.Store(e.Now())
	e.limits.Store(s.Name, l)
	return l, nil
}

// changesStanding says that the standing credit of other nodes may not fit a new definition.
func (e *Engine) changesStanding(s *Spec) bool {
	if e.near.Nodes() == 0 {
		return false
	}
	if old, ok := e.Lookup(s.Name); ok {
		return old.mayHaveStanding() || s.anyStanding()
	}
	if s.Name == ThrottleLimit || s.Name == InlineLimits {
		return false
	}
	return e.acceptedUnknown.Load() || e.owner.Store.Has(s.Name)
}

// mayHaveStanding says that nodes may get standing credit under the limit, or under any of its plans.
func (l *Limit) mayHaveStanding() bool {
	return l.hasHiddenPlans() || l.hadAmounts.Load() || l.Current().anyStanding()
}

func (e *Engine) newLimit(stats *limitCounts) *Limit {
	l := &Limit{family: &family{e: e, serial: e.serials.Add(1), stats: stats}}
	l.root = l
	l.credit.Count = l.countLocal
	l.credit.CountBlocked = l.countBlocked
	return l
}

func (l *Limit) define(plan string, spec Spec) {
	s, _ := spec.compile() // the definition has been checked
	if s.DryRun {
		l.e.overflow.hadDryRun.Store(true)
	}
	rule := s.rule
	d := &definition{Policy: owner.NewPolicy(s.Name, plan, rule), spec: s, limit: l}
	d.private = l.e.placesPrivately(s.Name)
	if !l.e.alone() {
		s.setStanding(&d.Policy)
	}
	// An average that hears of spent credit a tick late would keep its high speed for one more slice.
	averages := s.BurstTime > 0
	// A grant costs a report in each tick. Beside standing credit, that pays only if each tick refills a token.
	tooSlow := d.Standing && rule.PerSecond()*l.e.cfg.Tick.Seconds() < 1
	d.givesCredit = s.Mode == Hybrid && !averages && !tooSlow
	d.NeedsBackup = s.Fallback == FallbackWait && !l.e.alone()
	d.Split = l.splits(&s)
	if s.Mode != Hybrid && !d.Split && !l.e.alone() {
		d.ownSource = SourceOwner
	}
	d.parent, _ = l.e.Lookup(s.Parent)
	if old := l.def.Load(); old != nil {
		d.Replace(&old.Policy, l.e.Now())
	}
	l.def.Store(d)
	l.e.noteUse() // the tick forgets inline limits and throttles again
}

// Lookup finds a limit that was defined on this node.
func (e *Engine) Lookup(name string) (*Limit, bool) {
	if l, ok := e.limits.Load(name); ok {
		return l, true
	}
	l := e.inline.find(inlineKey{text: name})
	return l, l != nil
}

// Names lists the names under which statistics count, in no order.
func (e *Engine) Names() (names []string) {
	for name := range e.limits.Range {
		names = append(names, name)
	}
	return names
}

// Specs lists the definitions of all named limits, in no order.
func (e *Engine) Specs() (specs []Spec) {
	for name, l := range e.limits.Range {
		if name != ThrottleLimit && name != InlineLimits {
			specs = append(specs, l.Spec())
		}
	}
	return specs
}

// Spec returns the limit's present definition, with its defaults.
func (l *Limit) Spec() Spec {
	s := l.Current().clone()
	s.Costs = l.Costs().Map()
	return s
}

// Current is Spec without the copy, and without Costs. The caller must not change it. Another pointer means another
// definition.
func (l *Limit) Current() *Spec { return &l.def.Load().spec.Spec }

// Costs returns the present costs of routes. Another pointer may mean other costs.
func (l *Limit) Costs() *costs.Table { return l.costs.Load() }

// Capacity is Spec.Capacity of the present definition.
func (l *Limit) Capacity() int64 { return l.def.Load().spec.capacity }

// PlanName is the name of the plan that this handle is for. "" is the limit itself.
func (l *Limit) PlanName() string { return l.def.Load().Plan }

// Plan returns the handle on one of the limit's plans. "" is the limit itself.
func (l *Limit) Plan(name string) (*Limit, bool) {
	if owner.IsAmounts(name) {
		plan := l.e.inline.find(inlineKey{l.serial, name})
		return plan, plan != nil
	}
	if t := l.plans.Load(); t != nil {
		plan := t.find(name)
		return plan, plan != nil
	}
	return l.root, name == ""
}

// find returns the handle that holds for a key under a named plan, or nil.
func (e *Engine) find(limit, plan, key string) *Limit {
	if limit == ThrottleLimit {
		return e.values.findThrottle(plan)
	}
	l, ok := e.Lookup(limit)
	if !ok {
		return nil
	}
	l, ok = l.chosen(plan, key)
	if !ok {
		return nil
	}
	return l.For(key)
}

func (e *Engine) lookupPlan(limit, plan string) (*Limit, bool) {
	l, ok := e.Lookup(limit)
	if !ok {
		return nil, false
	}
	return l.Plan(plan)
}

// policyFor returns this node's policy for a key under a named plan, or nil.
func (e *Engine) policyFor(limit, plan, key string) *owner.Policy {
	if limit == ThrottleLimit { // its plans never change, so requests and records have the right policy
		return nil
	}
	if l := e.find(limit, plan, key); l != nil {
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
	l, ok := e.limits.Delete(name)
	if !ok {
		return false
	}
	l.gone.Store(true)
	e.credit.Close(&l.credit)
	if l.mayHaveStanding() { // other nodes may go on for a moment, and a new definition must know of that
		e.acceptedUnknown.Store(true)
	}
	if l.def.Load().Permits {
		e.permits.drop(e.budget, func(p *Permit) bool { return p.l.root == l })
	}
	e.owner.Store.Drop(name, 0)
	if !e.alone() {
		e.split.Store.Drop(name, 0)
		e.fallback.Drop(name)
		e.standing.Drop(name)
		e.removed = append(e.removed, removal{name, e.Now()})
	}
	e.noteUse()
	return true
}

func (e *Engine) tickLimits(now int64) {
	e.tickInline(now)
	for _, l := range e.limits.Range {
		l.tickStats(now)
		l.dropEnded(now)
	}
	e.boundTop(now)
	e.expireRefusals(now)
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
