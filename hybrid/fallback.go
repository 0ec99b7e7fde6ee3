package hybrid

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/fallback"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// pairPatience is how long one of two members goes without a lease before it uses the whole limit.
// It cannot tell a dead host from a cut, and hosts die more often than links.
const pairPatience = int64(3 * time.Second)

// fallBack decides a request without its owner.
func (r *request) fallBack(now int64) {
	e := r.limit.e
	if r.background || r.takeGranted(now) {
		return
	}
	if e.closed() || r.limit.gone.Load() {
		r.fail(ErrClosed)
		return
	}
	known := r.known(now)
	r.describeKnown(known, now)
	switch r.Op {
	case owner.Take, owner.Acquire:
		r.takeWithoutOwner(known, now)
	case owner.Check:
		r.result.RetryAfter = max(known.Wait(r.N, now), e.fallback.Wait(&r.Request, now))
		r.result.OK = r.result.RetryAfter == 0
	case owner.Charge, owner.Refund, owner.Release:
		r.result.OK, r.result.Source = true, SourceShare
		owes := !r.underWay && mustBeTold(r.Op, r.answer.Status)
		if owes && !e.withRoom(func() bool { return e.fallback.Owe(r.Request, now) }) {
			r.answer.Status = owner.Full
		}
	default:
		r.result.Err, r.result.Source = ErrUnreachable, SourceShare
		burst := known.Rule.Limit()
		r.answer = owner.Decision{Status: owner.OK, Plan: r.def.Plan, Burst: burst, Free: known.Free,
			Used: burst - known.Free, Balance: float64(known.Free), Next: known.Next, ResetAfter: known.Reset(now)}
	}
}

// takeWithoutOwner applies the limit's Fallback.
func (r *request) takeWithoutOwner(known fallback.Balance, now int64) {
	e, d, f := r.limit.e, &r.result, r.def.spec.Fallback
	if e.members.Started() {
		e.stats.fallbacks.Add(1)
	}
	switch {
	case f == FallbackAllow:
		d.OK, d.Source, d.MaxExcess = true, SourceAllow, math.MaxInt64
		return
	case f == FallbackWait || !e.members.Started():
		d.Source, d.RetryAfter, d.Err = SourceDeny, e.cfg.Tick, ErrUndecided
		return
	case f == FallbackDeny:
		d.Source, d.RetryAfter = SourceDeny, e.cfg.Tick
		return
	}
	k := len(e.members.Routes().Sharers)
	if k == 2 && e.members.WithoutLease(now) >= pairPatience {
		k = 1
	}
	if r.def.Permits {
		r.answer = e.permits.share(r, min((r.def.spec.Burst+int64(k)-1)/int64(k), known.Free))
	} else {
		e.withRoom(func() bool {
			r.answer = e.fallback.Take(&r.Request, known, k, now)
			return r.answer.Status != owner.Full
		})
	}
	d.Source, d.MaxExcess = SourceShare, d.MaxExcess+r.def.spec.Burst
	d.OK, d.Remaining, d.ResetAfter = r.answer.Status == owner.OK, max(0, r.answer.Free), r.answer.ResetAfter
	r.owed, r.at = d.OK, now
	if d.OK {
		d.Delay = r.answer.Wait
	} else {
		d.RetryAfter = r.answer.Wait
	}
}

// known returns the last balance that this node knows of the key: from an answer, or from a record that it has.
func (r *request) known(now int64) fallback.Balance {
	e := r.limit.e
	b := e.fallback.Balance(&r.Request, now)
	if d, at := e.owner.Look(now, r.Request); at > b.At {
		if r.def.Permits {
			d.Used -= e.permits.count(r)
		}
		b.At, b.Free, b.Next, b.ResetAfter = at, b.Rule.Limit()-max(0, d.Used), d.Next, d.ResetAfter
	}
	account := e.standing.Known(&r.Request, now)
	if account.At > b.At && now < account.At+int64(account.ResetAfter) {
		b.At, b.Free, b.Next, b.ResetAfter = account.At, account.Free, 0, account.ResetAfter
	}
	if account.Spent > 0 {
		b.At = cmp.Or(b.At, account.SpentAt)
		b.Free -= account.Spent
	}
	if r.entry != nil && b.At != 0 {
		b.Free -= r.entry.Unreported()
	}
	return b
}

func (r *request) describeKnown(b fallback.Balance, now int64) {
	r.result = Decision{}
	r.def.describe(&r.result, credit.Balance{Remaining: b.Remaining(now), ResetAfter: b.Reset(now), AsOf: b.At})
}

// maxPayments bounds the debts that are on their way to one owner, so that new requests get through too.
const maxPayments = 128

// payments is the state of Engine.pay.
type payments struct {
	mu   sync.Mutex
	turn int // the partition that is served first
}

// pay tells owners what this node has decided without them.
func (e *Engine) pay(now int64) {
	s := &e.payments
	if e.fallback.Debts() == 0 || !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	owners := e.members.Routes().Owners
	for n, left := 0, 16*maxPayments; n < len(owners) && left > 0; n++ {
		s.turn = (s.turn + 1) % len(owners)
		// A late answer may still show that the owner has counted a part of the debt.
		to := owners[s.turn]
		if !e.members.Available(to, now) || e.asks.Overdue(to) {
			continue
		}
		for ; left > 0 && to.Paying.Load() < maxPayments; left-- {
			debt, ok := e.fallback.Next(s.turn)
			if !ok {
				break
			}
			to.Paying.Add(1)
			e.payOne(debt, now, func(done bool) {
				e.fallback.Paid(&debt, done, e.Now())
				to.Paying.Add(-1)
				if done {
					e.loops.wake()
				}
			})
		}
	}
}

func (e *Engine) payOne(debt owner.Request, now int64, then func(done bool)) {
	l := e.find(debt.Policy.Limit, debt.Policy.Plan, debt.Key)
	if l == nil || l.def.Load().Permits != debt.Policy.Permits {
		then(true)
		return
	}
	r := &request{Request: debt, limit: l, def: l.def.Load(), background: true}
	r.locate(debt.Key)
	if r.Op == owner.Hold {
		e.permits.describe(&r.Request, now)
	} else if len(debt.Debt.Data) > 0 {
		r.Debt.Data = append([]byte(nil), debt.Debt.Data...)
		r.Debt = r.Policy.Rule.Convert(r.Debt, now, debt.Policy.Rule, true)
	}
	r.startThen(now, func(r *request) {
		since := r.Request
		if r.Op == owner.Hold {
			e.permits.describe(&since, e.Now()) // a release may have overtaken the news
		}
		then(!mustBeTold(r.Op, r.answer.Status) && since.Op == r.Op)
	})
}
