package hybrid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Take is one of several requests that are decided together. Cost is in tokens. A cost of 0 takes nothing, and is
// refused if the key is in debt.
type Take struct {
	Limit       *Limit
	Key         string
	Cost        int64
	Alone       bool         // the parents of Limit are not charged, because the caller lists them as takes of their own
	Idempotency *Idempotency // nil, or the same for all takes of a call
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
//  1. precheck: if this node knows that a key refuses, nobody is asked.
//  2. askOwners: the keys that need another node are taken, all at once.
//  3. takeHere: the rest is taken from credit, or from this node's own keys.
//  4. undo: if a key has refused, the others get their tokens back.
type All struct {
	e       *Engine
	takes   int
	parts   []part
	order   []*part // by hash, so that two take-alls do not each hold a key that the other needs
	links   []link
	missing atomic.Int32 // results that the present step still waits for: see arrived
	state   atomic.Int32
	sent    sentList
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
	canceled
)

// part is one key of a take-all, with the sum of the costs for that key.
type part struct {
	request
	decided, taken bool
	covered        bool // credit covered the take at the start, so it will probably need no other node
}

type limitKey struct {
	limit *family
	key   string
}

// link says that a take needs a part. The links of one take follow each other, its own key first.
type link struct {
	take, part int
}

// advisory says that the result of the part has no effect on other parts, because its limit is in dry run.
func (p *part) advisory() bool { return p.def.dryRunAdmits(p.result.Err) }

// refused says that the part keeps the whole from passing.
func (p *part) refused() bool { return p.decided && !p.result.OK && !p.advisory() }

// TakeAll decides several requests together: all are charged or none, also when their keys have different owners.
// The parents of a limit are part of it. It waits like [Limit.Take], for all owners at once.
func (e *Engine) TakeAll(ctx context.Context, takes []Take) AllDecision {
	return e.BeginAll(ctx, takes).Finish(ctx)
}

// BeginAll starts a TakeAll. The same limit and key twice count as the sum.
func (e *Engine) BeginAll(ctx context.Context, takes []Take) *All {
	x := e.newAll(owner.Take, takes)
	deadline := e.deadlineOf(ctx)
	for _, p := range x.order {
		p.deadline = deadline
	}
	x.begin()
	return x
}

// newAll finds the keys of a take-all, and takes nothing yet. op is owner.Take or owner.Reserve.
func (e *Engine) newAll(op owner.Op, takes []Take) *All {
	x := &All{e: e, takes: len(takes), parts: make([]part, 0, len(takes)+1), done: make(chan struct{})}
	index := map[limitKey]int{}
	for i, t := range takes {
		x.addChain(op, i, t, index)
	}
	if x.lostParent(takes) { // the child may have another parent by now, so begin again
		return e.newAll(op, takes)
	}
	for i := range x.parts {
		x.order = append(x.order, &x.parts[i])
	}
	slices.SortFunc(x.order, func(a, b *part) int { return cmp.Compare(a.Hash, b.Hash) })
	return x
}

// begin runs the first two steps.
func (x *All) begin() {
	e := x.e
	x.findCredit(e.Now())
	keys := x.ownKeys()
	e.takingAll.each(keys, (*sync.Mutex).Lock)
	defer e.takingAll.each(keys, (*sync.Mutex).Unlock)
	x.precheck(e.Now())
	x.askOwners()
}

// lostParent says that a parent was removed while its part was added.
func (x *All) lostParent(takes []Take) bool {
	return slices.ContainsFunc(x.links, func(k link) bool {
		partGone := errors.Is(x.parts[k.part].result.Err, ErrClosed)
		return partGone && !x.e.closed() && !takes[k.take].Limit.gone.Load()
	})
}

// keyLocks let the take-alls of a node use its own keys one after the other. Without them, many take-alls could pass
// the precheck of an almost empty key. Until they were undone, they would hold all tokens of their other keys.
type keyLocks [1 << keyLockBits]sync.Mutex

// keyLockBits is how many bits of a key's hash choose its lock. So a set of locks fits into a uint64.
const keyLockBits = 6

// each calls f for the locks whose bits are set, always in the same order.
func (l *keyLocks) each(set uint64, f func(*sync.Mutex)) {
	for ; set != 0; set &= set - 1 { // this clears the lowest bit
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
			set |= 1 << (p.Hash >> (64 - keyLockBits))
		default:
			return 0
		}
	}
	return set
}

// addChain adds a take on its limit and on the parents of that limit.
func (x *All) addChain(op owner.Op, take int, t Take, index map[limitKey]int) {
	l, key := t.Limit, strings.Clone(t.Key)
	for depth := 0; ; depth++ {
		p := x.link(take, limitKey{l.family, key}, index)
		parent := l.Parent()
		p.addCost(l, key, op, &t)
		if parent != nil && parent.gone.Load() {
			parent = l.Parent() // the limit may have got another parent just before
		}
		switch {
		case parent == nil || t.Alone:
			return
		case parent.gone.Load():
			p.reject(fmt.Errorf("%w: %q under %q", ErrParent, p.def.Limit, parent.Current().Name))
			return
		case depth == spec.MaxParents:
			p.reject(fmt.Errorf("%w %q: it has more than %d parents", spec.ErrLimit, t.Limit.Current().Name, spec.MaxParents))
			return
		}
		l, key = parent, parent.Current().Name
	}
}

// link notes that a take needs a key, and returns the part of that key. index has the places of the parts.
func (x *All) link(take int, k limitKey, index map[limitKey]int) *part {
	i, known := index[k]
	if !known {
		i = len(x.parts)
		x.parts = append(x.parts, part{})
		index[k] = i
	}
	x.links = append(x.links, link{take: take, part: i})
	return &x.parts[i]
}

// addCost adds the cost of a take to the part. A negative cost replaces the sum, so that the part fails.
func (p *part) addCost(l *Limit, key string, op owner.Op, t *Take) {
	cost := t.Cost
	if cost >= 0 {
		if p.result.Err != nil {
			return
		}
		cost += min(p.N, math.MaxInt64-cost) // the sum so far, without overflow
	}
	if p.limit != nil && p.limit.Quota().Source != quota.Overridden { // the first take of a key chooses the plan
		l = p.limit
	}
	needsState := p.init(l, key, op, cost)
	p.setIdempotency(t.Idempotency)
	p.decided = !needsState
}

func (p *part) reject(err error) {
	p.fail(err)
	p.decided = true
}

// failed says that the whole cannot pass any more.
func (x *All) failed() bool {
	return slices.ContainsFunc(x.order, (*part).refused) || x.state.Load() == canceled
}

// findCredit marks and describes the parts that granted or standing credit covers. It takes nothing.
func (x *All) findCredit(now int64) {
	for _, p := range x.order {
		var balance grant.Balance
		switch {
		case p.decided:
		case p.hasGrant():
			balance = p.entry.Balance(p.entry.Left())
			p.covered = true
		case p.mayUseAllowance():
			balance, p.covered = x.e.allowances.Covers(&p.Request, now)
		}
		if p.covered {
			p.result.OK = true
			p.def.describe(&p.result, balance)
		}
	}
}

func (p *part) hasGrant() bool {
	return p.Op == owner.Take && p.hasCurrentEntry() && p.entry.Left() >= p.N
}

// precheck describes each part by what this node knows, and takes nothing. It decides the parts that would refuse.
func (x *All) precheck(now int64) {
	for i := range x.parts {
		p := &x.parts[i]
		switch {
		case p.decided || p.covered:
		case p.Idempotency != nil: // only the owner knows whether this is a repeat
		case p.here():
			p.checkHere(now)
		case p.neverFits():
			p.denyForever(now)
			p.decided = true
		default:
			p.checkLastRefusal(now)
		}
	}
}

// checkHere asks this node's owner whether the take would pass.
func (p *part) checkHere(now int64) {
	check := p.request
	check.Op = owner.Check
	p.result.OK = true
	answered := check.decideHere(now)
	if !answered || check.answer.Status == owner.Full {
		return
	}
	check.conclude(now)
	p.result = check.result
	p.decided = !check.result.OK
}

// checkLastRefusal refuses the part if the owner's last refusal still holds.
func (p *part) checkLastRefusal(now int64) {
	p.describeKnown(p.known(owner.Unanswered{}, now), now)
	if p.hasCurrentEntry() {
		p.result.RetryAfter, _ = p.entry.CachedDenial(p.N, now)
	}
	p.result.OK = p.result.RetryAfter == 0
	p.decided = p.result.RetryAfter > 0
}

// run starts a request of the present step, and passes it to result when it is decided. waits says that this is still
// to come. next is the step that follows: see arrived.
func (x *All) run(r *request, result func(*request), next func()) (waits bool) {
	x.missing.Add(1)
	then := func(r *request) {
		result(r)
		x.arrived(next)
	}
	now := x.e.Now()
	fromGrant := r.takeAllowance(now) || r.takeGranted(now)
	if !fromGrant {
		if sent := r.start(now, then); sent != nil {
			x.sent.add(sent, now)
			return true
		}
	}
	then(r)
	return false
}

// arrived is called for each request of a step, and once more when all have been started. run counts only the requests.
// So missing falls below 0 in the last of these calls, whichever that is, and that call begins the next step.
func (x *All) arrived(next func()) {
	if x.missing.Add(-1) < 0 {
		x.missing.Store(0)
		next()
	}
}

// take starts the takes of the parts that pick chooses, until one is refused at once.
// Under an idempotency key it starts them all, because an earlier attempt may have left any of them charged.
func (x *All) take(pick func(*part) bool, next func()) {
	if x.failed() {
		return
	}
	for _, p := range x.order {
		if p.decided || !pick(p) {
			continue
		}
		r := p.request
		waits := x.run(&r, p.took, next)
		if !waits && p.refused() && p.Idempotency == nil {
			return
		}
	}
}

// took stores the result of the part's take.
func (p *part) took(r *request) {
	p.request = *r
	p.decided = true
	p.taken = r.result.OK && r.Op.Has(owner.TakesTokens) && r.result.Source != SourceAllow
}

func (x *All) askOwners() {
	x.take((*part).startsWithOwners, x.takeHere)
	x.arrived(x.takeHere)
}

// startsWithOwners says that askOwners takes a part. Under an idempotency key it takes all parts: see All.take.
func (p *part) startsWithOwners() bool {
	if p.Idempotency != nil {
		return true
	}
	return !p.covered && !p.here()
}

// skipUnresponsiveOwners tells the remaining parts which owners have not answered in time. They do not wait for those again.
func (x *All) skipUnresponsiveOwners() {
	for _, earlier := range x.order {
		if earlier.awaited == nil || earlier.result.Source != SourceShare {
			continue
		}
		for _, p := range x.order {
			if !p.decided && p.to == earlier.awaited {
				p.awaited = p.to
			}
		}
	}
}

func (x *All) takeHere() {
	x.skipUnresponsiveOwners()
	x.take(func(*part) bool { return true }, x.undo)
	x.arrived(x.undo)
}

// undo gives the tokens back unless all parts have passed. The caller waits for that, so its next request finds them.
func (x *All) undo() {
	end := func() { close(x.done) }
	if !x.failed() {
		x.state.CompareAndSwap(running, passed) // it fails if the caller has given up just now
	}
	if x.state.Load() != passed {
		for i := range x.parts {
			if p := &x.parts[i]; p.taken {
				x.refund(p, end)
			}
		}
	}
	x.arrived(end)
}

// refund gives the tokens of a part back, and describes its key as if they had not been taken.
func (x *All) refund(p *part, next func()) {
	back := p.request
	back.Op = owner.Refund
	back.At = p.at
	back.Reset = p.result.ResetAfter
	back.answer = owner.Decision{}
	back.route = local
	if p.Op == owner.Reserve {
		back = *p.cancellation(&p.answer)
	}
	back.Idempotency = x.undoing(p.Idempotency)
	p.result.Remaining = min(p.result.Remaining+p.N, p.def.spec.Capacity)
	p.result.Delay = 0
	if isDebt := p.result.Source == SourceShare; isDebt {
		now := x.e.Now()
		back.notifyActing(p.acting, now)
		if x.e.failover.Cancel(&back.Request, true, now) {
			return
		}
	}
	x.run(&back, p.refunded, next)
}

// refunded stores the result of the part's refund. Under an idempotency key no debt makes up for a refund that has
// failed. So the whole fails, and its caller repeats it.
func (p *part) refunded(r *request) {
	p.result.ResetAfter = r.result.ResetAfter
	if r.Idempotency != nil && r.result.Err != nil {
		p.result = r.result
	}
}
