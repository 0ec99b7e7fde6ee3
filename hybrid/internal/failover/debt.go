package failover

import (
	"math"
	"strings"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
)

// maxDeferred bounds the requests that are queued for the owner of one key.
const maxDeferred = 1 << 12

// retryDelay is the backoff after a failed payment. An owner that is out of memory rejects each attempt immediately.
const retryDelay = 50 * time.Millisecond

// debt is what the owner of one key has yet to be told. It is paid one request at a time to preserve the order.
type debt struct {
	policy *owner.Policy
	key    string
	share  share

	tokens   int64           // admitted, and not sent yet
	state    bucket.State    // the same tokens under the whole limit, where they refill
	since    int64           // when the first of them was admitted
	paying   int64           // tokens in flight to the owner
	deferred []owner.Request // refunds and permit updates, which are sent after the tokens

	retryAt int64
}

// size estimates the memory of a debt, in bytes.
func size(key string) int64 {
	const inMap = 400 // including the rule of a share
	return int64(unsafe.Sizeof(debt{})) + inMap + int64(len(key))
}

// Debts returns the number of keys that have a debt.
func (t *Table) Debts() int { return int(t.debts.Load()) }

// debt finds or creates the debt of a request's key, under the request's policy. It returns nil if memory is full.
func (t *Table) debt(p *partition, r *owner.Request, now int64) *debt {
	if owing := p.debts[nameOf(r)]; owing != nil {
		owing.setPolicy(r.Policy, now)
		return owing
	}
	if r.Force {
		t.budget.Add(budget.Escrow, size(r.Key))
	} else if !t.allocate(size(r.Key)) {
		return nil
	}
	t.bytes.Add(size(r.Key))
	t.debts.Add(1)
	if p.debts == nil {
		p.debts = map[name]*debt{}
	}
	owing := &debt{policy: r.Policy, key: strings.Clone(r.Key), since: now}
	p.debts[name{owing.policy.Limit, owing.key}] = owing
	p.due = append(p.due, owing)
	return owing
}

// setPolicy converts the debt and its share if the policy has changed.
func (owing *debt) setPolicy(to *owner.Policy, now int64) {
	from := owing.policy
	if from.Text == to.Text {
		return
	}
	owing.policy = to
	owing.state = to.Rule.Convert(owing.state, now, from.Rule, true)
	if owing.share.rule != nil {
		owing.share.convert(to.Rule, owing.share.k, from.Quota != to.Quota, now)
	}
}

// allocate takes the bytes of a new debt from the budget, or else from a reserve. Without the reserve, a full node
// would deny active keys as soon as an owner is late.
func (t *Table) allocate(bytes int64) bool {
	if t.debts.Load() >= t.budget.MaxKeys() {
		return false
	}
	if t.budget.Take(budget.Escrow, bytes) {
		return true
	}
	if t.bytes.Load()+bytes > t.budget.ForDebts() {
		return false
	}
	t.budget.Add(budget.Escrow, bytes)
	return true
}

// unpaid returns the tokens that the owner has not confirmed. The debt may be nil.
func (owing *debt) unpaid() int64 {
	if owing == nil {
		return 0
	}
	return owing.tokens + owing.paying
}

func (owing *debt) add(n, now int64) {
	if owing.tokens == 0 {
		owing.since = now
	}
	owing.tokens += min(n, math.MaxInt64/4-owing.unpaid())
	owing.state = owing.policy.Rule.Charge(owing.state, now, n)
}

// Owe queues a charge, a refund or a permit update for the key's owner. It returns false if memory is full.
func (t *Table) Owe(r owner.Request, now int64) bool {
	if r.Expired(now) {
		return true
	}
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	owing := t.debt(p, &r, now)
	if owing == nil {
		return false
	}
	if r.Op.Has(owner.Charges) {
		owing.add(r.N, now)
		if s := &owing.share; s.rule != nil {
			s.state = s.rule.Charge(s.state, now, r.N)
		}
		return true
	}
	// A refund cancels out locally if its take is still part of the debt.
	refund := owner.As[owner.RefundArgs](r.Args)
	takenSinceDebt := refund.TakenAt == 0 || refund.TakenAt >= owing.since
	mayCancel := r.Op == owner.Refund && takenSinceDebt && refund.FirstSent == 0
	if mayCancel && owing.cancel(&r, true, now) {
		return true
	}
	r.Key = owing.key
	r.Grant = owner.GrantReport{}
	r.Usage = owner.Usage{}
	permit := owner.As[owner.PermitArgs](r.Args).ID
	for i := range owing.deferred {
		samePermit := permit != 0 && owner.As[owner.PermitArgs](owing.deferred[i].Args).ID == permit
		if samePermit { // only the newest request about a permit counts
			owing.deferred[i] = r
			return true
		}
	}
	if len(owing.deferred) >= maxDeferred {
		return false
	}
	owing.deferred = append(owing.deferred, r)
	return true
}

// Cancel subtracts the tokens of r from the key's debt, and reports whether the debt contained them. If the take is
// being refunded, unused is true and the share gets the tokens back. It is false if the owner has already charged them.
func (t *Table) Cancel(r *owner.Request, unused bool, now int64) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	return p.debts[nameOf(r)].cancel(r, unused, now)
}

func (owing *debt) cancel(r *owner.Request, unused bool, now int64) bool {
	if owing == nil || owing.tokens < r.N {
		return false
	}
	taken := owner.As[owner.RefundArgs](r.Args).Taken(now)
	owing.tokens -= r.N
	owing.state = owing.policy.Rule.Refund(owing.state, now, r.N, taken)
	if s := &owing.share; unused && s.rule != nil {
		s.state = s.rule.Refund(s.state, now, r.N, taken)
		s.taken -= r.N
		s.denial = Balance{}
	}
	return true
}

// Wait returns the wait for the tokens of r that results from this node's debt alone.
func (t *Table) Wait(r *owner.Request, now int64) time.Duration {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	if owing := p.debts[nameOf(r)]; owing != nil {
		return owing.policy.Rule.Wait(owing.state, now, r.N)
	}
	return 0
}

// Next returns the next payment for the owner of a partition. The caller must then call Paid once.
func (t *Table) Next(partition int, now int64) (r owner.Request, ok bool) {
	p := t.lock(partition)
	defer p.mu.Unlock()
	if len(p.due) == 0 || now < p.due[0].retryAt {
		return r, false
	}
	owing := p.due[0]
	p.due[0] = nil
	p.due = p.due[1:]
	if owing.tokens == 0 && len(owing.deferred) > 0 {
		r = owing.deferred[0]
		owing.deferred = owing.deferred[1:]
		return r, true
	}
	// Even an empty charge is sent, because its answer shows that the share is no longer needed.
	r = owner.Request{Policy: owing.policy, Key: owing.key, Partition: partition, Op: owner.Replay, Force: true,
		N: owing.tokens, Args: owner.ReplayArgs{Since: owing.since, State: owing.state}}
	owing.paying = owing.tokens
	owing.tokens = 0
	owing.state = bucket.State{}
	return r, true
}

// Paid completes a payment from Next. If done is false, the payment is requeued and retried after retryDelay.
func (t *Table) Paid(r *owner.Request, done bool, now int64) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	owing := p.debts[nameOf(r)]
	owing.paying = 0
	if !done {
		owing.retryAt = now + int64(retryDelay)
	}
	switch {
	case done && owing.tokens == 0 && len(owing.deferred) == 0:
		delete(p.debts, nameOf(r))
		if len(p.debts) == 0 {
			p.debts, p.due = nil, nil
		}
		t.debts.Add(-1)
		t.bytes.Add(-size(owing.key))
		t.budget.Add(budget.Escrow, -size(owing.key))
		return
	case done: // more is to be sent
	case r.Op == owner.Replay: // requeue the tokens ahead of those admitted in the meantime
		rule, args := owing.policy.Rule, owner.As[owner.ReplayArgs](r.Args)
		unpaid := rule.Convert(args.State, now, r.Policy.Rule, true)
		owing.state = rule.Add(unpaid, owing.state, now, owing.tokens)
		owing.tokens += r.N
		owing.since = min(owing.since, args.Since)
	default:
		owing.deferred = append([]owner.Request{*r}, owing.deferred...)
	}
	p.due = append(p.due, owing)
}
