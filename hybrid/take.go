package hybrid

import (
	"cmp"
	"context"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Take decides a request of the given cost, in tokens, for one key. Cost 0 is a look.
// Without credit it waits for the owner, usually up to Config.AskTimeout. It ignores a parent: see BeginUnder.
func (l *Limit) Take(ctx context.Context, key string, cost int64) (d Decision) {
	if !l.OnCredit(&d, key, cost) {
		if p := l.Ask(&d, key, cost); p != nil {
			return l.Finish(ctx, p)
		}
	}
	return d
}

// Begin starts a take. Either the take is decided at once and the Pending is nil, or Finish waits for the answer.
func (l *Limit) Begin(key string, cost int64) (d Decision, p *Pending) {
	if !l.OnCredit(&d, key, cost) {
		p = l.Ask(&d, key, cost)
	}
	return d, p
}

// OnCredit decides a take of a busy key in local memory, in every mode. It takes no lock and allocates nothing.
// d must be zero. If OnCredit returns false, nothing has happened, and Ask comes next.
func (l *Limit) OnCredit(d *Decision, key string, cost int64) bool {
	entry := l.credit.Find(key)
	if entry == nil {
		return false
	}
	def := l.For(key).def.Load()
	if entry.Terms() != &def.Terms || def.parent != nil {
		return false
	}
	if left, ok := entry.Spend(cost); ok {
		d.OK = true
		def.describe(d, entry.Balance(left))
		if def.near(d.Remaining) {
			l.stats.near.Add(1)
		}
		return true
	}
	if !entry.Refusing() || cost > def.spec.Burst {
		return false
	}
	wait, balance := entry.Refused(cost, l.e.Now())
	if wait == 0 {
		return false
	}
	entry.Deny()
	def.describe(d, balance)
	d.RetryAfter = wait
	l.stats.passDryRun(def, d)
	return true
}

func (def *definition) describe(d *Decision, b credit.Balance) {
	d.Mode, d.MaxExcess = def.spec.Mode, def.maxExcess
	d.Remaining, d.ResetAfter, d.AsOf = min(max(0, b.Remaining), def.spec.Burst), b.ResetAfter, b.AsOf
}

// Ask brings a take to the owner of its key. It returns nil if d has the decision, and otherwise what Finish needs.
func (l *Limit) Ask(d *Decision, key string, cost int64) *Pending { return l.ask(d, key, cost, false) }

// AskInOrder is Ask for the takes of a batch. They reach an owner in their order, unless packets are lost.
func (l *Limit) AskInOrder(d *Decision, key string, cost int64) *Pending {
	return l.ask(d, key, cost, true)
}

func (l *Limit) ask(d *Decision, key string, cost int64, ordered bool) *Pending {
	now := l.e.Now()
	if l.direct(d, key, cost, now) {
		return nil
	}
	var r request
	r.ordered = ordered
	if r.init(l, key, owner.Take, cost) {
		if p := r.start(now, nil); p != nil {
			return p
		}
	}
	r.count()
	*d = r.result
	return nil
}

// Finish waits for a take that Begin or Ask started. If ctx ends first, the take costs nothing.
func (l *Limit) Finish(ctx context.Context, p *Pending) Decision {
	r := p.wait(ctx)
	r.count()
	return r.result
}

// Refund gives n tokens back to a key, never above the burst. An owner that cannot be reached now is told later.
func (l *Limit) Refund(ctx context.Context, key string, n int64) Decision {
	return l.Undo(ctx, key, n, bucket.Taken{})
}

// Undo is Refund for the tokens of a known take. Tokens that no longer count against the key do not come back.
func (l *Limit) Undo(ctx context.Context, key string, n int64, taken bucket.Taken) Decision {
	var r request
	if !r.init(l, key, owner.Refund, n) {
		return r.result
	}
	if taken != (bucket.Taken{}) {
		r.At, r.Reset = l.e.Now()-int64(taken.Ago), taken.Reset
	}
	return r.run(ctx).result
}

// Charge takes n tokens of a key after the fact, whether they are there or not. Otherwise it is like Refund.
func (l *Limit) Charge(ctx context.Context, key string, n int64) Decision {
	var r request
	if !r.init(l, key, owner.Charge, n) {
		return r.result
	}
	d := r.run(ctx).result
	if d.OK {
		l.stats.used.Note(key, min(n, maxBurst))
	}
	return d
}

// Reset makes a key full again. Credit that nodes hold stays with them. The error may be ErrUnreachable.
func (l *Limit) Reset(ctx context.Context, key string) error {
	var r request
	if !r.init(l, key, owner.Reset, 0) {
		return r.result.Err
	}
	return r.run(ctx).result.Err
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
