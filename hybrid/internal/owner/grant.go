package owner

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/invariant"
)

const (
	// MaxCredit bounds the credit of one node for one key, so that it fits into the word of a credit.Entry.
	MaxGrant = 1 << 36
	// SettleWithin is how long a node that was out of reach can still say that it did not spend its credit.
	SettleWithin = int64(30 * time.Second)
)

// grant is what the owner knows of one node's credit. See Credit for the counters.
type grant struct {
	holder                  uint64 // the process
	id                      uint64 // see Credit.ID
	granted, used, returned int64
	recounted               int64 // the part of used that a lost owner had counted too
	ends                    int64 // unless a report renews it
	state                   grantState
	recalledAt              int64
}

type grantState uint8

const (
	held       grantState = iota
	recalled              // the holder was asked to return the rest
	writtenOff            // the holder was silent, so the rest counts as used
)

// Recall asks a process to return its credit for a key.
type Recall struct {
	Holder, ID uint64
	Granted    int64
}

// rest is the tokens of which the holder has not said what became of them.
func (g *grant) unsettled() int64 { return max(0, g.granted-g.used-g.returned) }

// outstanding is what the holder may still spend.
func (g *grant) outstanding() int64 {
	if g.state == writtenOff {
		return 0
	}
	return g.unsettled()
}

// outstanding is what all holders together may still spend.
func (k *key) outstanding() (sum int64) {
	for i := range k.grants {
		sum += k.grants[i].outstanding()
	}
	return sum
}

// available is what the owner can give away.
func (k *key) available() int64 {
	return k.remaining() - k.outstanding()
}

// writeOff counts credit as used from the moment at which it ended, and forgets old grants.
func (k *key) writeOff() {
	kept := k.grants[:0]
	for _, g := range k.grants {
		if k.now > g.ends && g.outstanding() > 0 && g.holder != actingGrant {
			g.state = writtenOff
			k.state = k.policy.Rule.Charge(k.state, g.ends, g.unsettled())
		}
		mayStillSettle := g.state == writtenOff && k.now <= g.ends+SettleWithin
		if k.now <= g.ends || mayStillSettle {
			kept = append(kept, g)
		}
	}
	k.grants = kept
}

// report takes in what a request says of its node's credit. It returns that node's grant, or nil.
func (k *key) applyReport(r *Request) *grant {
	c := &r.Grant
	if c.ID == 0 || k.policy.Permits {
		return nil
	}
	i := slices.IndexFunc(k.grants, func(g grant) bool { return g.holder == r.From && g.id == c.ID })
	if i < 0 { // the credit is new, or a crash has lost the grant
		i = len(k.grants)
		k.grants = append(k.grants, grant{holder: r.From, id: c.ID})
	}
	g := &k.grants[i]
	// What a lost owner has counted may be long past. It counts again only as far as this record has escrowed it.
	// Under fallback wait that is all of it, because a grant is answered only when the backup has it.
	forgiven := max(0, c.Counted-g.used-g.unsettled())
	g.granted += forgiven
	g.used += forgiven
	used := max(0, c.Used-g.used) // the counters are totals, so a report may come twice or late
	g.recounted += max(0, c.Counted-g.used)
	k.changed = k.changed || g.unsettled() > 0
	if g.state == writtenOff { // the whole rest was charged, so the part that the holder has not used comes back
		counted := min(used, g.unsettled())
		k.refund(g.unsettled()-counted, taken(k.now, g.ends, 0))
		used -= counted
		g.state = recalled
		g.recalledAt = k.now
	}
	k.charge(used)
	g.granted = max(g.granted, c.Granted)
	g.used = max(g.used, c.Used)
	g.returned = max(g.returned, c.Returned)
	if g.unsettled() == 0 {
		g.state = held
	}
	g.ends = k.now + k.owner.cfg.GrantTTL*3/2 // the tick at which the holder stops may be late
	return g
}

// answerCredit fills up the credit of the node that asks.
func (k *key) renewGrant(g *grant, r *Request, d *Decision) {
	overcommitted := k.outstanding() > 0 && k.available() < 0 // a charge has used the tokens behind the credit
	if overcommitted && d.Status == OK {
		k.recallAll()
	}
	if g == nil {
		return
	}
	if d.Status == OK && k.mayGrant(g, r) {
		target := min(r.Grant.Want, k.grantLimit(g))
		if target >= r.N { // less would not serve one request of this cost
			more := max(0, target-g.outstanding())
			g.granted += more
			if invariant.Enabled && more > 0 {
				k.assertEscrowCovered("a grant", more)
			}
		}
	}
	d.Granted = g.granted
	d.Recall = g.state == recalled
	k.changed = k.changed || g.outstanding() > 0
}

// mayGrant says whether the node that asks may get more credit.
func (k *key) mayGrant(g *grant, r *Request) bool {
	idle := r.Op == Report && r.Grant.Used == r.Grant.Counted && g.outstanding() > 0 // it does not use what it has
	recalling := g.state != held || k.now < k.noGrantUntil
	samePlan := k.policy.Quota == r.Policy.Quota
	return samePlan && !idle && !recalling
}

// mostCredit is a node's part of the available tokens. It is at most what refills in a second, because a node that
// dies takes its credit along. So a limit of 1000 a day gives none.
func (k *key) grantLimit(g *grant) int64 {
	free := k.available() - k.withheld + g.outstanding()
	part := free / int64(len(k.grants)+1)                // one part stays with the owner
	perSecond := int64(k.policy.Rule.PerSecond() + 1e-9) // a rounding error must not cost a token
	most := min(MaxGrant, part, perSecond)
	if k.withheld > 0 && most <= k.policy.Allowance(k.owner.cfg.LowBalance.Nodes()) {
		return 0 // standing credit does as much, without reports of its own
	}
	return most
}

// recallAll asks for the credit of all nodes, and says whether an answer may still come in time.
func (k *key) recallAll() (coming bool) {
	for i := range k.grants {
		inTime := k.recall(&k.grants[i])
		coming = coming || inTime
	}
	return coming
}

// recall asks for one node's credit, and says whether the answer may still come in time.
// The call is repeated with each request that waits, because it may be lost.
func (k *key) recall(g *grant) (coming bool) {
	if g.outstanding() == 0 {
		return false
	}
	wait := k.owner.cfg.RecallWait(k.now)
	if g.state == held {
		g.state = recalled
		g.recalledAt = k.now
		// Without noCreditUntil, busy nodes would have the tokens again before the waiting request comes back.
		k.noGrantUntil = k.now + wait
		k.changed = true
	}
	coming = k.now < g.recalledAt+wait
	if coming {
		k.recalls = append(k.recalls, Recall{Holder: g.holder, ID: g.id, Granted: g.granted})
	}
	return coming
}

// awaitsCredit recalls the credit for a request that does not fit, and says whether the request should wait for it.
// An overload must not become a flood of recalls. So for a tick after a refusal, other nodes keep small credit.
// Only a bucket makes up for that soon. In a window, the request would have to wait for the next window.
func (k *key) awaitsGrants() (coming bool) {
	cfg := &k.owner.cfg
	if len(k.grants) == 0 {
		return false
	}
	refillOfTwoTicks := k.policy.Rule.PerSecond() * time.Duration(2*cfg.Tick).Seconds()
	small := float64(k.outstanding()) <= refillOfTwoTicks
	overloaded := k.now < k.overloadedUntil
	refillsSteadily := k.policy.Interval > 0
	mayKeep := small && overloaded && refillsSteadily
	for i := range k.grants {
		g := &k.grants[i]
		if mayKeep && g.holder != cfg.Node.Process() {
			continue
		}
		inTime := k.recall(g)
		coming = coming || inTime
	}
	return coming
}

// refuse notes an overload for awaitsCredit, and returns how long n tokens must be waited for.
// Credit that is still out counts as spent now.
func (k *key) deny(n int64) time.Duration {
	rule, cfg := k.policy.Rule, &k.owner.cfg
	if n > rule.Limit() {
		return rule.Wait(k.state, k.now, n)
	}
	overloaded := k.available() < 1 // a cost that is only too large says nothing of smaller requests
	hasGranted := slices.ContainsFunc(k.grants, func(g grant) bool { return g.granted > 0 })
	if overloaded && hasGranted && k.now >= k.overloadedUntil {
		k.overloadedUntil = k.now + cfg.Tick
		k.noGrantUntil = 0
		k.changed = true
	}
	if k.outstanding() == 0 {
		return rule.Wait(k.state, k.now, n)
	}
	wait := rule.Wait(k.withGrantsSpent(), k.now, n)
	if k.remaining() >= n { // the credit may come back unspent at any moment
		wait = min(wait, time.Duration(cfg.GrantTTL))
	}
	return wait
}

// withCreditSpent returns the state that the key would have if all granted credit were spent now.
func (k *key) withGrantsSpent() bucket.State {
	if k.outstanding() == 0 {
		return k.state
	}
	spent := k.state
	spent.Data = append(k.buffer[:0], spent.Data...)
	return k.policy.Rule.Charge(spent, k.now, k.outstanding())
}
