package fallback

import (
	"math"
	"strings"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
)

// maxLater bounds the requests that wait for the owner of one key.
const maxLater = 1 << 12

// debt is what the owner of one key has not heard yet. It is paid one request at a time, so the order is kept.
type debt struct {
	policy *owner.Policy
	key    string
	share  share

	tokens int64        // let in, and not sent yet
	state  bucket.State // the same tokens under the whole limit, where they refill
	since  int64
	paying int64           // tokens on their way to the owner
	later  []owner.Request // refunds, and news of permits
}

func size(key string) int64 {
	const inMap = 400 // with the rule of a share
	return int64(unsafe.Sizeof(debt{})) + inMap + int64(len(key))
}

// Debts returns the number of keys whose owners have something to hear.
func (t *Table) Debts() int { return int(t.debts.Load()) }

// debt finds or makes the debt of a request's key, under the request's policy. It returns nil if there is no room.
func (t *Table) debt(p *partition, r *owner.Request, now int64) *debt {
	if x := p.debts[name{r.Policy.Limit, r.Key}]; x != nil {
		if from, to := x.policy, r.Policy; from.Text != to.Text {
			x.policy, x.state = to, to.Rule.Convert(x.state, now, from.Rule, true)
			if x.share.rule != nil {
				x.share.convert(to.Rule, x.share.k, from.Plan != to.Plan, now)
			}
		}
		return x
	}
	if r.Force {
		t.budget.Add(budget.Credit, size(r.Key))
	} else if !t.takeRoom(size(r.Key)) {
		return nil
	}
	t.bytes.Add(size(r.Key))
	t.debts.Add(1)
	if p.debts == nil {
		p.debts = map[name]*debt{}
	}
	x := &debt{policy: r.Policy, key: strings.Clone(r.Key), since: now}
	p.debts[name{x.policy.Limit, x.key}], p.due = x, append(p.due, x)
	return x
}

// takeRoom takes the bytes of a new debt from the budget, or else from a reserve.
// Without the reserve, a full node would refuse the keys in use as soon as an owner is late.
func (t *Table) takeRoom(bytes int64) bool {
	if t.debts.Load() >= t.budget.MaxKeys() {
		return false
	}
	if t.budget.Take(budget.Credit, bytes) {
		return true
	}
	if t.bytes.Load()+bytes > t.budget.ForDebts() {
		return false
	}
	t.budget.Add(budget.Credit, bytes)
	return true
}

func (x *debt) unpaid() int64 {
	if x == nil {
		return 0
	}
	return x.tokens + x.paying
}

func (x *debt) add(n, now int64) {
	if x.tokens == 0 {
		x.since = now
	}
	x.tokens += min(n, math.MaxInt64/4-x.unpaid())
	x.state = x.policy.Rule.Charge(x.state, now, n)
}

// Owe keeps a charge, a refund or news of a permit for the key's owner. It returns false if there is no room.
func (t *Table) Owe(r owner.Request, now int64) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	x := t.debt(p, &r, now)
	switch {
	case x == nil:
		return false
	case r.Op == owner.Charge:
		x.add(r.N, now)
		if s := &x.share; s.rule != nil {
			s.state = s.rule.Charge(s.state, now, r.N)
		}
		return true
	case r.Op == owner.Refund && (r.At == 0 || r.At >= x.since) && x.cancel(&r, true, now):
		return true
	}
	r.Key, r.Credit, r.Uses = x.key, owner.Credit{}, owner.Uses{}
	for i := range x.later {
		if old := &x.later[i]; r.Permit != 0 && old.Permit == r.Permit {
			*old = r // only the newest word on a permit counts
			return true
		}
	}
	if len(x.later) >= maxLater {
		return false
	}
	x.later = append(x.later, r)
	return true
}

// Cancel takes the tokens of r out of the key's debt, and says whether they were in it.
// With unused they go back into the share too. Without it, the owner has counted them already.
func (t *Table) Cancel(r *owner.Request, unused bool, now int64) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	return p.debts[name{r.Policy.Limit, r.Key}].cancel(r, unused, now)
}

func (x *debt) cancel(r *owner.Request, unused bool, now int64) bool {
	if x == nil || x.tokens < r.N {
		return false
	}
	var taken bucket.Taken
	if r.At != 0 {
		taken = bucket.Taken{Ago: time.Duration(max(0, now-r.At)), Reset: r.Reset}
	}
	x.tokens, x.state = x.tokens-r.N, x.policy.Rule.Refund(x.state, now, r.N, taken)
	if s := &x.share; unused && s.rule != nil {
		s.state, s.taken = s.rule.Refund(s.state, now, r.N, taken), s.taken-r.N
	}
	return true
}

// Wait returns how long the tokens of r must be waited for because of this node's debt alone.
func (t *Table) Wait(r *owner.Request, now int64) time.Duration {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	if x := p.debts[name{r.Policy.Limit, r.Key}]; x != nil {
		return x.policy.Rule.Wait(x.state, now, r.N)
	}
	return 0
}

// Next returns the next request that the owner of a partition must get. The caller then calls Paid once.
func (t *Table) Next(partition int) (r owner.Request, ok bool) {
	p := t.lock(partition)
	defer p.mu.Unlock()
	if len(p.due) == 0 {
		return r, false
	}
	x := p.due[0]
	p.due[0], p.due = nil, p.due[1:]
	if x.tokens == 0 && len(x.later) > 0 {
		r, x.later = x.later[0], x.later[1:]
		return r, true
	}
	// A charge of no tokens is sent too. Its answer shows that the share is no longer needed.
	r = owner.Request{Policy: x.policy, Key: x.key, Partition: partition, Op: owner.Charge, Force: true,
		N: x.tokens, At: x.since, Debt: x.state}
	x.paying, x.tokens, x.state = x.tokens, 0, bucket.State{}
	return r, true
}

// Paid ends a request of Next. Unless it is done, Next returns it again.
func (t *Table) Paid(r *owner.Request, done bool, now int64) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	x := p.debts[name{r.Policy.Limit, r.Key}]
	x.paying = 0
	switch {
	case done && x.tokens == 0 && len(x.later) == 0:
		if delete(p.debts, name{r.Policy.Limit, r.Key}); len(p.debts) == 0 {
			p.debts, p.due = nil, nil
		}
		t.debts.Add(-1)
		t.bytes.Add(-size(x.key))
		t.budget.Add(budget.Credit, -size(x.key))
		return
	case done:
	case r.Op == owner.Charge:
		rule := x.policy.Rule
		x.state = rule.Add(rule.Convert(r.Debt, now, r.Policy.Rule, true), x.state, now, x.tokens)
		x.tokens, x.since = x.tokens+r.N, min(x.since, r.At)
	default:
		x.later = append([]owner.Request{*r}, x.later...)
	}
	p.due = append(p.due, x)
}
