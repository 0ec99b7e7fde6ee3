package hybrid

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Take is one of several requests that are decided together. Cost is in tokens. A cost of 0 is a look, which is
// refused if the key is in debt.
type Take struct {
	Limit   *Limit
	Key     string
	Cost    int64
	Purpose Purpose // Plain or Refundable
	Alone   bool    // the parents of Limit are not charged, because the caller lists them as takes of their own
}

// AllDecision is the answer to several requests that were decided together: all of them were charged, or none.
type AllDecision struct {
	OK         bool
	Violated   []string      // names of the limits known to refuse, parents too, each once
	RetryAfter time.Duration // the longest that a violated limit asks for; bucket.Never when no wait helps; 0 when OK
	Decisions  []Decision    // one for each request. In a refusal, what would have passed is OK and as if not taken.
	Err        error         // the requests could not be decided, and nothing was taken; also in its Decision
}

// All is a take-all that BeginAll has started. Call Finish once. It goes through four steps:
//
//  1. look: if this node knows that a key refuses, nobody is asked.
//  2. askOwners: the keys that need another node are taken, all at once.
//  3. takeHere: the rest is taken from credit, or from this node's own keys.
//  4. undo: if a key has refused, the others get their tokens back.
type All struct {
	e       *Engine
	takes   int
	parts   []part
	order   []*part // by hash, so that two take-alls do not each hold a key that the other needs
	links   []link
	missing atomic.Int32 // results of the present step
	state   atomic.Int32
	done    chan struct{}
	pending Pending
}

func (x *All) asPending() *Pending {
	x.pending.chain = x
	return &x.pending
}

// The states of an All.
const (
	running = iota
	passed
	abandoned
)

// part is one key of a take-all, with the sum of the costs for that key.
type part struct {
	request
	decided, taken bool
	covered        bool // credit covered the take at the start, so it will probably need no other node
}

// link says that a take needs a part. The links of one take follow each other, its own key first.
type link struct {
	take, part int
	key        string // as the caller has named it; the part may move to a shared key
}

// advisory says that the result of the part has no effect on other parts, because its limit is in dry run.
func (p *part) advisory() bool { return p.def.excuses(p.result.Err) }

// refused says that the part keeps the whole from passing.
func (p *part) refused() bool { return p.decided && !p.result.OK && !p.advisory() }

// TakeAll decides several requests together: all are charged or none, also when their keys have different owners.
// The parents of a limit are part of it. It waits like [Limit.Take], for all owners at once.
func (e *Engine) TakeAll(ctx context.Context, takes []Take) AllDecision {
	return e.BeginAll(takes).Finish(ctx)
}

// BeginAll starts a TakeAll. The same limit and key twice count as the sum.
func (e *Engine) BeginAll(takes []Take) *All {
	x := &All{e: e, takes: len(takes), parts: make([]part, 0, len(takes)+1), done: make(chan struct{})}
	index := map[limitKey]int{}
	for i, t := range takes {
		x.addChain(i, t, index)
	}
	for _, k := range x.links {
		// A parent was removed just now. Its child may have got another one before.
		if p := &x.parts[k.part]; p.result.Err == ErrClosed && !e.closed() && !takes[k.take].Limit.gone.Load() {
			return e.BeginAll(takes)
		}
	}
	for i := range x.parts {
		x.order = append(x.order, &x.parts[i])
	}
	slices.SortFunc(x.order, func(a, b *part) int { return cmp.Compare(a.Hash, b.Hash) })
	x.findCredit(e.Now())
	keys := x.ownKeys()
	e.takingAll.each(keys, (*sync.Mutex).Lock)
	defer e.takingAll.each(keys, (*sync.Mutex).Unlock)
	x.look(e.Now())
	x.askOwners()
	return x
}

// keyLocks let the take-alls of a node use its own keys one after the other. Without them, many take-alls could pass
// the look at an almost empty key. Until they were undone, they would hold all tokens of their other keys.
type keyLocks [64]sync.Mutex

// each calls f for the locks whose bits are set, always in the same order.
func (l *keyLocks) each(set uint64, f func(*sync.Mutex)) {
	for ; set != 0; set &= set - 1 {
		f(&l[bits.TrailingZeros64(set)])
	}
}

// ownKeys returns the set of keyLocks for the parts without credit. The set is empty if another node must be asked,
// because nothing may wait for the network under a lock.
func (x *All) ownKeys() (set uint64) {
	for _, p := range x.order {
		switch {
		case p.decided || p.covered:
		case p.here():
			set |= 1 << (p.Hash >> 58)
		default:
			return 0
		}
	}
	return set
}

// addChain adds a take on its limit and on the parents of that limit.
func (x *All) addChain(take int, t Take, index map[limitKey]int) {
	for l, key, depth := t.Limit, strings.Clone(t.Key), 0; ; depth++ {
		i, ok := index[limitKey{l.family, key}]
		if !ok {
			i, x.parts = len(x.parts), append(x.parts, part{})
			index[limitKey{l.family, key}] = i
		}
		x.links = append(x.links, link{take, i, key})
		p, parent := &x.parts[i], l.Parent()
		if t.Cost < 0 || p.result.Err == nil {
			cost := t.Cost
			if cost >= 0 {
				cost += min(p.N, math.MaxInt64-cost)
			}
			if t.Purpose == Refundable {
				p.purpose = Refundable
			}
			p.decided = !p.init(cmp.Or(p.limit, l), key, owner.Take, cost)
		}
		if parent != nil && parent.gone.Load() {
			parent = l.Parent() // the limit may have got another parent just before
		}
		switch {
		case parent == nil || t.Alone:
			return
		case parent.gone.Load():
			p.fail(fmt.Errorf("%w: %q under %q", ErrParent, p.def.Limit, parent.Current().Name))
		case depth == MaxParents:
			p.fail(fmt.Errorf("%w %q: it has more than %d parents", ErrSpec, t.Limit.Current().Name, MaxParents))
		default:
			l, key = parent, parent.Current().Name
			continue
		}
		p.decided = true
		return
	}
}

func (x *All) failed() bool {
	return slices.ContainsFunc(x.order, (*part).refused) || x.state.Load() == abandoned
}

// findCredit marks and describes the parts that granted or standing credit covers. It takes nothing.
func (x *All) findCredit(now int64) {
	for _, p := range x.order {
		var balance credit.Balance
		switch {
		case p.decided:
		case p.hasGrant():
			balance, p.covered = p.entry.Balance(p.entry.Left()), true
		case p.mayUseStanding():
			balance, p.covered = x.e.standing.Covers(&p.Request, now)
		}
		if p.covered {
			p.result.OK = true
			p.def.describe(&p.result, balance)
		}
	}
}

func (p *part) hasGrant() bool {
	return p.Op == owner.Take && p.entry != nil && p.entry.Policy() == &p.def.Policy && p.entry.Left() >= p.N
}

// look describes each part by what this node knows, and takes nothing.
func (x *All) look(now int64) {
	for i := range x.parts {
		switch p := &x.parts[i]; {
		case p.decided || p.covered:
		case p.here():
			check := p.request
			check.Op, p.result.OK = owner.Check, true
			if check.decideHere(now) && check.answer.Status != owner.Full {
				check.conclude(now)
				p.result, p.decided = check.result, !check.result.OK
			}
		case p.N > p.def.spec.Burst:
			if p.neverFits() {
				p.refuseForEver(now)
				p.decided = true
			}
		default:
			p.describeKnown(p.known(now), now)
			if p.entry != nil && p.entry.Policy() == &p.def.Policy {
				p.result.RetryAfter, _ = p.entry.Refused(p.N, now)
			}
			p.result.OK, p.decided = p.result.RetryAfter == 0, p.result.RetryAfter > 0
		}
	}
}

// run starts a request of the present step. The last result to arrive calls next.
func (x *All) run(r *request, result func(*request), next func()) (waits bool) {
	x.missing.Add(1)
	then := func(r *request) {
		result(r)
		x.arrived(next)
	}
	now := x.e.Now()
	decided := r.takeStanding(now) || r.takeGranted(now)
	waits = !decided && r.start(now, then) != nil
	if !waits {
		then(r)
	}
	return waits
}

// arrived is called for each request of a step, and once more when all have been started.
func (x *All) arrived(next func()) {
	if x.missing.Add(-1) < 0 {
		x.missing.Store(0)
		next()
	}
}

// take starts the takes of the parts that pick chooses, until one is refused at once.
func (x *All) take(pick func(*part) bool, next func()) {
	for i, stop := 0, x.failed(); i < len(x.order) && !stop; i++ {
		if p := x.order[i]; !p.decided && pick(p) {
			r := p.request
			stop = !x.run(&r, p.took, next) && p.refused()
		}
	}
}

func (p *part) took(r *request) {
	p.request, p.decided = *r, true
	p.result.Shared = r.shared
	p.taken = r.result.OK && r.Op == owner.Take && r.result.Source != SourceAllow
}

func (x *All) askOwners() {
	x.take(func(p *part) bool { return !p.covered && !p.here() }, x.takeHere)
	x.arrived(x.takeHere)
}

func (x *All) takeHere() {
	x.take(func(*part) bool { return true }, x.undo)
	x.arrived(x.undo)
}

// undo gives the tokens back unless all parts have passed. The caller waits for that, so its next request finds them.
func (x *All) undo() {
	end := func() { close(x.done) }
	if x.failed() || !x.state.CompareAndSwap(running, passed) {
		for i := range x.parts {
			p := &x.parts[i]
			if !p.taken {
				continue
			}
			back := p.request
			back.Op, back.At, back.Reset = owner.Refund, p.at, p.result.ResetAfter
			back.answer, back.underWay = owner.Decision{}, false
			p.result.Remaining, p.result.Delay = min(p.result.Remaining+p.N, p.def.spec.Burst), 0
			if !x.cancelHere(&back) {
				x.run(&back, func(r *request) { p.result.ResetAfter = r.result.ResetAfter }, end)
			}
		}
	}
	x.arrived(end)
}

// cancelHere undoes a take that no owner has heard of yet, and says whether it could.
func (x *All) cancelHere(r *request) bool {
	if r.onStanding {
		return x.e.standing.Cancel(&r.Request)
	}
	return r.owed && x.e.fallback.Cancel(&r.Request, true, x.e.Now())
}

// Finish waits for the result. If ctx ends first, nothing is taken.
func (x *All) Finish(ctx context.Context) AllDecision {
	select {
	case <-x.done:
		return x.result()
	default:
	}
	select {
	case <-x.done:
	case <-ctx.Done():
		if x.state.CompareAndSwap(running, abandoned) {
			x.e.stats.canceled.Add(1)
			gaveUp := []Decision{{Source: SourceDeny, Err: ctx.Err()}}
			return AllDecision{Err: ctx.Err(), Decisions: slices.Repeat(gaveUp, x.takes)}
		}
	}
	return x.result()
}

// result counts and describes what was decided. In a refusal, a part that would have passed counts as nothing.
func (x *All) result() AllDecision {
	all := AllDecision{OK: x.state.Load() == passed, Decisions: make([]Decision, x.takes)}
	for i := range x.parts {
		if p := &x.parts[i]; p.refused() {
			all.RetryAfter, all.Err = max(all.RetryAfter, p.result.RetryAfter), cmp.Or(all.Err, p.result.Err)
			if !slices.Contains(all.Violated, p.def.Limit) {
				all.Violated = append(all.Violated, p.def.Limit)
			}
		}
	}
	if all.Err != nil {
		all.RetryAfter = waitWithError(all.RetryAfter)
	}
	if all.Err == ErrUndecided {
		x.e.stats.undecided.Add(1)
	}
	for i := range x.parts {
		if p := &x.parts[i]; all.Err != nil {
			all.Violated, p.result.OK = nil, false
			if p.advisory() {
				p.result.Err = nil
			}
		} else if all.OK || !p.result.OK {
			p.count()
		}
	}
	for i, k := range x.links {
		if p := &x.parts[k.part]; i == 0 || x.links[i-1].take != k.take {
			all.Decisions[k.take] = p.result
		} else if !p.advisory() {
			all.Decisions[k.take].under(p.result)
		}
	}
	return all
}
