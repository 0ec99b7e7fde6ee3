package hybrid

import (
	"cmp"
	"context"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/standing"
)

// Take decides a request of the given cost, in tokens, for one key. Cost 0 is a look.
// It may wait for the owner, usually up to Config.AskTimeout. It ignores a parent: see BeginUnder.
func (l *Limit) Take(ctx context.Context, key string, cost int64) (d Decision) {
	if p := l.Begin(&d, key, cost, Plain); p != nil {
		return l.Finish(ctx, p)
	}
	return d
}

// Purpose says what a take needs beyond its decision.
type Purpose uint8

// The purposes of a take.
const (
	Plain Purpose = iota
	// InOrder is for the takes of a batch. They reach an owner in their order, unless packets are lost.
	InOrder
	// Refundable is for tokens that may be given back. Such a take uses no standing credit, because the refund needs to
	// know from the owner when the tokens refill.
	Refundable
)

// Begin starts a take. d must be zero. Begin returns nil if d has the decision, and otherwise what Finish needs.
//
// Three places decide without a lock and without an allocation: the cell of a bucket that this node owns, the account
// of standing credit, and the entry of a busy key. A take that none of them decides becomes a request, unless this
// node decides alone.
func (l *Limit) Begin(d *Decision, key string, cost int64, purpose Purpose) *Pending {
	e, now := l.e, l.e.Now()
	def := l.For(key).def.Load()
	hash, partition := def.place(key)
	if cost > 0 && cost <= def.spec.Burst && !l.gone.Load() && !e.closed() {
		o, policy := e.owner, &def.Policy
		if def.Split {
			o, policy = e.split, e.share(def, hash)
		}
		if cell := o.Cell(policy, partition, hash, key); cell != nil {
			if out, ok := o.Take(cell, cost, now); ok {
				d.OK, d.RetryAfter, d.Source = out.OK, out.Wait, def.ownSource
				def.describe(d, credit.Balance{Remaining: out.Remaining, ResetAfter: out.Reset})
				def.countUnusual(d)
				return nil
			}
		}
		if def.takeOnCredit(d, key, hash, partition, cost, purpose, now) {
			def.countUnusual(d)
			return nil
		}
		if def.decidesAlone(key) && def.takeAlone(d, policy, key, hash, partition, cost, now) {
			return nil
		}
	}
	return def.request(d, key, hash, partition, cost, purpose, now)
}

// takeOnCredit decides a take without the owner of its key, if it can. Only the opening of an account takes a lock.
func (def *definition) takeOnCredit(d *Decision, key string, hash uint64, partition int, cost int64, purpose Purpose,
	now int64) bool {
	if !def.Standing || def.Transient || purpose == Refundable {
		return def.takeBusy(d, key, cost, now)
	}
	book := def.limit.e.standing
	if def.spend(d, book.Find(&def.Policy, partition, hash, key), cost, now) || def.takeBusy(d, key, cost, now) {
		return true
	}
	k := standing.Key{Policy: &def.Policy, Name: key, Hash: hash, Partition: partition, Counter: def}
	return def.spend(d, book.Open(&k, cost, now), cost, now)
}

// spend decides a take on standing credit, if the account covers it. account may be nil.
func (def *definition) spend(d *Decision, account *standing.Account, cost, now int64) bool {
	if account == nil {
		return false
	}
	balance, ok := account.Spend(cost, now)
	if ok {
		d.OK = true
		def.describe(d, balance)
	}
	return ok
}

// takeBusy decides a take of a busy key by granted credit, or by the owner's last refusal.
func (def *definition) takeBusy(d *Decision, key string, cost, now int64) bool {
	entry := def.limit.credit.Find(key)
	if entry == nil || entry.Policy() != &def.Policy {
		return false
	}
	if left, ok := entry.Spend(cost, now); ok {
		d.OK = true
		def.describe(d, entry.Balance(left))
		return true
	}
	wait, balance := entry.Refused(cost, now)
	if wait == 0 {
		return false
	}
	entry.Deny()
	d.RetryAfter = wait
	def.describe(d, balance)
	return true
}

// decidesAlone says that the record of a key is all that a take needs: no other node and no credit has a say.
func (def *definition) decidesAlone(key string) bool {
	e := def.limit.e
	if def.Permits || def.Rule.DenyAll() || def.limit.credit.Find(key) != nil {
		return false
	}
	if def.Split {
		return e.members.Routes().Since != 0
	}
	return e.alone()
}

// takeAlone decides and counts a take under the lock of its partition. It saves a fifth of the time of a request.
// It returns false if the key finds no room.
func (def *definition) takeAlone(d *Decision, policy *owner.Policy, key string, hash uint64, partition int,
	cost, now int64) bool {
	l := def.limit
	r := &owner.Request{Op: owner.Take, N: cost, Policy: policy, Key: key, Hash: hash, Partition: partition,
		From: l.e.members.Process(), Counter: def}
	var answer owner.Decision
	l.e.decide(now, r, &answer)
	switch answer.Status {
	case owner.OK:
		d.OK, d.Delay = true, answer.Wait
	case owner.Refused:
		d.RetryAfter = answer.Wait
		l.entryIfBusy(key, hash, busyHere, now)
	default:
		return false
	}
	d.Source = def.ownSource
	def.describe(d, credit.Balance{Remaining: answer.Free, ResetAfter: answer.ResetAfter})
	l.stats.count(def, d, key, cost)
	return true
}

func (def *definition) describe(d *Decision, b credit.Balance) {
	d.Mode, d.MaxExcess = def.spec.Mode, def.Overshoot
	d.Remaining, d.ResetAfter, d.AsOf = min(max(0, b.Remaining), def.spec.Burst), b.ResetAfter, b.AsOf
}

// request is the rest of Begin, for a take that needs a lock or another node.
func (def *definition) request(d *Decision, key string, hash uint64, partition int, cost int64, purpose Purpose,
	now int64) *Pending {
	var r request
	r.purpose, r.Hash, r.Partition = purpose, hash, partition
	if r.initPlaced(def, key, owner.Take, cost) {
		if p := r.start(now, nil); p != nil {
			return p
		}
	}
	r.count()
	*d = r.decision()
	return nil
}

// Finish waits for a take that Begin started. If ctx ends first, the take costs nothing.
func (l *Limit) Finish(ctx context.Context, p *Pending) Decision {
	r := p.wait(ctx)
	r.count()
	return r.decision()
}

// Refund gives n tokens back to a key, never above the burst. An owner that cannot be reached now is told later.
func (l *Limit) Refund(ctx context.Context, key string, n int64) Decision {
	return l.undo(ctx, key, n, bucket.Taken{}, Decision{})
}

// undo is Refund for the tokens of a known take. Tokens that no longer count against the key do not come back.
// If the decision of the take is known, it says whether the key itself or a shared key has paid.
func (l *Limit) undo(ctx context.Context, key string, n int64, taken bucket.Taken, take Decision) Decision {
	var r request
	if !r.init(l, key, owner.Refund, n) {
		return r.corrected()
	}
	if take.Shared {
		r.moveToSharedKey()
	} else {
		r.pinned = take.OK && l.e.cfg.Overflow == OverflowShared
	}
	if taken != (bucket.Taken{}) {
		r.At, r.Reset = l.e.Now()-int64(taken.Ago), taken.Reset
	}
	done := r.run(ctx)
	done.spread(ctx)
	return done.corrected()
}

// Charge takes n tokens of a key after the fact, whether they are there or not. Otherwise it is like Refund.
func (l *Limit) Charge(ctx context.Context, key string, n int64) Decision {
	var r request
	if !r.init(l, key, owner.Charge, n) {
		return r.corrected()
	}
	done := r.run(ctx)
	if done.result.OK {
		l.stats.used.Note(key, min(n, maxBurst))
	}
	return done.corrected()
}

// corrected returns the result of a refund or a charge. A limit in dry run refuses neither.
func (r *request) corrected() Decision {
	d := r.result
	if !d.OK && r.def.excuses(d.Err) {
		d.OK, d.DryRun, d.Err = true, true, nil
	}
	return d
}

// Reset makes a key full again. The owner recalls all credit first. The error may be ErrUnreachable.
func (l *Limit) Reset(ctx context.Context, key string) error {
	var r request
	if !r.init(l, key, owner.Reset, 0) {
		return r.result.Err
	}
	done := r.run(ctx)
	done.spread(ctx)
	return done.result.Err
}

// Peek looks at a key at its owner. With ErrUnreachable, the State says what this node knew last.
func (l *Limit) Peek(ctx context.Context, key string) (State, error) {
	r := new(request)
	if r.init(l, key, owner.Peek, 0) {
		r = r.run(ctx)
	}
	return r.state(key), r.result.Err
}

// state describes the answer to a peek.
func (r *request) state(key string) State {
	d := &r.answer
	st := State{Limit: r.def.Limit, Key: key, Mode: r.def.spec.Mode, Plan: r.def.Plan, Burst: r.def.spec.Burst,
		Source: r.result.Source}
	if r.to != nil {
		st.Owner = r.to.Name
	}
	if d.Status != owner.OK {
		return st
	}
	st.Plan = d.Plan
	if !r.def.Split {
		st.Burst = d.Burst
	}
	st.Remaining, st.Outstanding, st.ResetAfter = max(0, d.Burst-d.Used), d.Burst-d.Used-d.Free, d.ResetAfter
	st.Balance = d.Balance - float64(st.Outstanding)
	if st.Remaining == 0 {
		st.RetryAfter = cmp.Or(d.Next, bucket.Never)
	}
	if r.def.Permits && d.Used > 0 {
		st.Held, st.ResetAfter = d.Used, bucket.Never
	}
	if r.entry != nil {
		st.Credit = r.entry.Left()
	}
	if r.result.AsOf != 0 {
		st.Age = time.Duration(r.limit.e.Now() - r.result.AsOf)
	}
	return st
}
