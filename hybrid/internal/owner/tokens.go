package owner

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/invariant"
)

// decideTokens applies an operation on tokens, and describes the key. g is the sender's grant, or nil.
func (k *key) decideTokens(g *grant, r *Request, d *Decision) {
	hasAllowance := k.hasAllowance()
	awaitsRecall := hasAllowance && k.withholdReserve(r)
	if k.fillsUp(r) { // the usage of grants must be counted before the refill, not after it
		grantsComing := k.recallAll()
		awaitsRecall = awaitsRecall || grantsComing
	}
	switch {
	case awaitsRecall:
		d.Status = Retry
		k.describe(r, d)
	case r.Op == Take && len(k.grants) == 0:
		k.take(r, d)
	default:
		k.decide(r, d)
		k.renewGrant(g, r, d)
		k.describe(r, d)
	}
	if invariant.Enabled {
		k.assertAdmission(r, d)
	}
	if d.Status == Denied {
		d.Wait = k.waitWithExpiries(d.Wait, r.N)
	}
	d.Unconfirmed = hasAllowance && k.markIfLow(r.Policy.Limit, r.Hash)
}

// take is the fast case of decide: a take of a key without grants.
func (k *key) take(r *Request, d *Decision) {
	out, wasFull := k.policy.Rule.Take(&k.state, k.now, r.N)
	d.Wait = out.Wait
	k.describeAs(r, d, out.Remaining, out.Reset)
	if !out.OK {
		d.Status = Denied
		return
	}
	if wasFull {
		k.noteFull(k.record.Expires, k.now)
	}
	k.spent += r.N
	k.changed = true
}

// decide applies any operation on tokens.
func (k *key) decide(r *Request, d *Decision) {
	switch r.Op {
	case Take, Check:
		k.takeBesideGrants(r, d)
	case Charge:
		if r.Expired(k.now) {
			return
		}
		k.owner.Charged.Add(uint64(min(r.N, math.MaxUint32)))
		if r.At == 0 || r.hasExpiry() {
			k.charge(r.N)
		} else if r.N > 0 {
			k.chargeDebt(r)
		}
	case Refund:
		k.refund(r.N, r.Taken(k.now))
	case Reset:
		k.state.Data = k.state.Data[:0]
		k.resetAt = k.now
		k.changed = true
	case Reserve:
		k.reserve(r, d)
	case Settle:
		k.settle(r, d)
	}
}

// takeBesideGrants decides a Take, a Check or a Reserve. It admits no token that a node may still spend from a grant.
func (k *key) takeBesideGrants(r *Request, d *Decision) {
	rule := k.policy.Rule
	freeOfCost := r.N == 0 && k.remaining() >= 0 // it passes unless the key is in debt
	switch {
	case freeOfCost || k.available() >= r.N:
		if r.Op != Check {
			k.charge(r.N)
			d.Wait = rule.Delay(k.state, k.now)
		}
	case r.N > rule.Limit():
		d.Status, d.Wait = Denied, bucket.Never
	case k.awaitsGrants():
		d.Status = Retry
	default:
		d.Status, d.Wait = Denied, k.deny(r.N)
	}
}

// remaining returns the key's tokens, including those that are granted.
func (k *key) remaining() int64 { return k.policy.Rule.Remaining(k.state, k.now) }

// maxSpent bounds what one charge adds to key.spent, so that sums do not overflow.
const maxSpent = 1 << 53

// charge counts n tokens as used now, whether or not the key has them.
func (k *key) charge(n int64) {
	if n == 0 {
		return
	}
	if k.policy.Rule.Reset(k.state, k.now) == 0 {
		k.noteFull(k.record.Expires, k.now)
	}
	k.state = k.policy.Rule.Charge(k.state, k.now, n)
	k.spent += min(n, maxSpent)
	k.changed = true
}

// refund returns n tokens of a take. The rule decides whether the take is too old for that.
func (k *key) refund(n int64, take bucket.Taken) {
	before := k.remaining()
	k.state = k.policy.Rule.Refund(k.state, k.now, n, take)
	k.spent -= k.remaining() - before
	k.changed = true
}

// taken describes a take at the time at, after which the key needed the duration reset to refill.
func taken(now, at int64, reset time.Duration) bucket.Taken {
	return bucket.Taken{Ago: time.Duration(max(0, now-at)), Reset: reset}
}

// Taken describes the take that a refund undoes. It is zero if the refund names no take.
func (r *Request) Taken(now int64) bucket.Taken {
	if r.At == 0 {
		return bucket.Taken{}
	}
	return taken(now, r.At, r.Reset)
}

// SetExpiry makes a charge expire when its tokens, taken now from a full key, would no longer count.
func (r *Request) SetExpiry(now int64) {
	r.Debt = r.Policy.Rule.Charge(bucket.State{}, now, r.N)
	r.Reset = r.Policy.Rule.Reset(r.Debt, now)
	if r.hasExpiry() {
		r.At = now
	}
}

// hasExpiry reports whether SetExpiry was called. A debt has no Reset.
func (r *Request) hasExpiry() bool { return r.Op == Charge && r.Reset > 0 }

// Expired reports whether the request is a charge that has expired. See SetExpiry.
func (r *Request) Expired(now int64) bool {
	return r.hasExpiry() && r.Policy.Rule.Reset(r.Debt, now) == 0
}

// describe writes the state of the key to d.
func (k *key) describe(r *Request, d *Decision) {
	if k.peeksUnderOtherQuota(r) {
		k = k.viewUnder(r.Policy)
	}
	k.describeAs(r, d, k.remaining(), k.policy.Rule.Reset(k.state, k.now))
}

func (k *key) describeAs(r *Request, d *Decision, remaining int64, reset time.Duration) {
	rule := k.policy.Rule
	d.Free = remaining - k.outstanding()
	d.Used = rule.Limit() - remaining
	d.ResetAfter = reset
	// Only the caller of a Peek reads Decision.Next, and another node for its fallback.
	if d.Used > 0 && (r.Op == Peek || r.From != k.owner.cfg.Node.Process()) {
		next := max(0, remaining) + 1
		d.Next = k.waitWithExpiries(rule.Wait(k.state, k.now, next), next)
	}
	if r.Op == Peek {
		d.Quota = k.policy.Quota
		d.Reserved = k.reserved()
		d.Burst = rule.Limit()
		d.Balance = rule.Tokens(k.state, k.now)
		if r.N > max(1, remaining) && r.N <= rule.Limit() {
			d.Wait = k.waitWithExpiries(rule.Wait(k.state, k.now, r.N), r.N)
		}
	}
}
