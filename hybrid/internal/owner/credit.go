package owner

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

const (
	// MaxCredit bounds the credit of one node for one key, so that it fits into the word of a credit.Entry.
	MaxCredit = 1 << 36
	// SettleWithin is how long a node that was out of reach can still say that it did not spend its credit.
	SettleWithin = int64(30 * time.Second)
)

// grant is what the owner knows of one node's credit. See Credit for the counters.
type grant struct {
	holder, id              uint64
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

func (g *grant) rest() int64 { return max(0, g.granted-g.used-g.returned) }

// out is what the holder may still spend.
func (g *grant) out() int64 {
	if g.state == writtenOff {
		return 0
	}
	return g.rest()
}

func (k *key) out() (sum int64) {
	for i := range k.grants {
		sum += k.grants[i].out()
	}
	return sum
}

// available is what the owner can give away.
func (k *key) available() int64 {
	return k.remaining() - k.out()
}

// writeOff counts credit as used from the moment at which it ended, and forgets old grants.
func (k *key) writeOff() {
	kept := k.grants[:0]
	for _, g := range k.grants {
		if k.now > g.ends && g.out() > 0 {
			g.state = writtenOff
			k.state = k.policy.Rule.Charge(k.state, g.ends, g.rest())
		}
		if k.now <= g.ends || g.state == writtenOff && k.now <= g.ends+SettleWithin {
			kept = append(kept, g)
		}
	}
	k.grants = kept
}

// report takes in what a request says of its node's credit. It returns that node's grant, or nil.
func (k *key) report(r *Request) *grant {
	c := &r.Credit
	if c.ID == 0 || k.policy.Permits {
		return nil
	}
	i := slices.IndexFunc(k.grants, func(g grant) bool { return g.holder == r.From && g.id == c.ID })
	if i < 0 { // the credit is new, or a crash has lost the grant
		i, k.grants = len(k.grants), append(k.grants, grant{holder: r.From, id: c.ID, used: c.Counted})
	}
	g := &k.grants[i]
	used := max(0, c.Used-g.used)
	g.recounted += max(0, c.Counted-g.used)
	k.changed = k.changed || g.rest() > 0
	if g.state == writtenOff {
		counted := min(used, g.rest())
		k.refund(g.rest()-counted, g.ends, 0)
		used, g.state, g.recalledAt = used-counted, recalled, k.now
	}
	k.charge(used)
	g.granted, g.used, g.returned = max(g.granted, c.Granted), max(g.used, c.Used), max(g.returned, c.Returned)
	if g.rest() == 0 {
		g.state = held
	}
	g.ends = k.now + k.owner.cfg.CreditTTL*3/2 // the tick at which the holder stops may be late
	return g
}

// answerCredit fills up the credit of the node that asks.
func (k *key) answerCredit(g *grant, r *Request, d *Decision) {
	if k.out() > 0 && k.available() < 0 && d.Status == OK {
		k.recallAll() // a charge has used the tokens behind the credit
	}
	if g == nil {
		return
	}
	idle := r.Op == Report && r.Credit.Used == r.Credit.Counted && g.out() > 0
	if d.Status == OK && !idle && g.state == held && k.now >= k.calmUntil && k.policy.Plan == r.Policy.Plan {
		if target := min(r.Credit.Want, k.mostCredit(g)); target >= r.N {
			g.granted += max(0, target-g.out())
		}
	}
	d.Granted, d.Recall = g.granted, g.state == recalled
	k.changed = k.changed || g.out() > 0
}

// mostCredit is a node's part of the available tokens. It is at most what refills in a second, because a node that
// dies takes its credit along. So a limit of 1000 a day gives none.
func (k *key) mostCredit(g *grant) int64 {
	part := (k.available() - k.kept + g.out()) / int64(len(k.grants)+1)
	most := min(MaxCredit, part, int64(k.policy.Rule.PerSecond()+1e-9))
	if k.kept > 0 && most <= k.policy.Allowance(k.owner.cfg.Near.Nodes()) {
		return 0 // standing credit does as much, without reports of its own
	}
	return most
}

// recallAll asks for the credit of all nodes, and says whether an answer may still come in time.
func (k *key) recallAll() (coming bool) {
	for i := range k.grants {
		coming = k.recall(&k.grants[i]) || coming
	}
	return coming
}

// recall asks for one node's credit, and says whether the answer may still come in time.
// The call is repeated with each request that waits, because it may be lost.
func (k *key) recall(g *grant) (coming bool) {
	if g.out() == 0 {
		return false
	}
	wait := k.owner.cfg.RecallWait
	if g.state == held {
		// Without calmUntil, busy nodes would have the tokens again before the waiting request comes back.
		g.state, g.recalledAt, k.calmUntil, k.changed = recalled, k.now, k.now+wait, true
	}
	if coming = k.now < g.recalledAt+wait; coming {
		k.recalls = append(k.recalls, Recall{g.holder, g.id, g.granted})
	}
	return coming
}

// awaitsCredit recalls the credit for a request that does not fit, and says whether the request should wait for it.
// An overload must not become a flood of recalls. So for a tick after a refusal, other nodes keep small credit.
// Only a bucket makes up for that soon. In a window, the request would have to wait for the next window.
func (k *key) awaitsCredit() (coming bool) {
	cfg := &k.owner.cfg
	if len(k.grants) == 0 {
		return false
	}
	small := float64(k.out()) <= k.policy.Rule.PerSecond()*time.Duration(2*cfg.Tick).Seconds()
	mayKeep := small && k.now < k.refusedUntil && k.policy.Interval > 0
	for i := range k.grants {
		if g := &k.grants[i]; !mayKeep || g.holder == cfg.Node.Process() {
			coming = k.recall(g) || coming
		}
	}
	return coming
}

// refuse returns how long n tokens must be waited for. Credit that is still out is taken to be spent now.
func (k *key) refuse(n int64) time.Duration {
	rule, cfg := k.policy.Rule, &k.owner.cfg
	if n > rule.Limit() {
		return rule.Wait(k.state, k.now, n)
	}
	overloaded := k.available() < 1 // a cost that is only too large says nothing of smaller requests
	hasGranted := slices.ContainsFunc(k.grants, func(g grant) bool { return g.granted > 0 })
	if overloaded && hasGranted && k.now >= k.refusedUntil {
		k.refusedUntil, k.calmUntil, k.changed = k.now+cfg.Tick, 0, true
	}
	if k.out() == 0 {
		return rule.Wait(k.state, k.now, n)
	}
	wait := rule.Wait(k.withCreditSpent(), k.now, n)
	if k.remaining() >= n { // the credit may come back unspent at any moment
		wait = min(wait, time.Duration(cfg.CreditTTL))
	}
	return wait
}

// withCreditSpent returns the state that the key would have if all granted credit were spent now.
func (k *key) withCreditSpent() bucket.State {
	if k.out() == 0 {
		return k.state
	}
	spent := k.state
	spent.Data = append(k.buffer[:0], spent.Data...)
	return k.policy.Rule.Charge(spent, k.now, k.out())
}
