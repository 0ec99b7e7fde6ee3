package hybrid

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// surveyStep is about how many records a poll looks at, to complete the list of near keys. That takes a millisecond.
const surveyStep = 4000

// onView ends all standing credit that this node has or gives, because the members have changed.
func (e *Engine) onView(now int64, c *replica.Change, members []replica.Member) {
	e.lowBalance.SetView(now, c.View, members)
	e.allowances.SetView(now, c, len(members))
	e.values.setTable(c)
}

// callMember is Network.Request, also to this node itself.
func (e *Engine) callMember(to replica.Member, msg []byte, done func([]byte, error)) error {
	if to.Process == e.members.Process() { // this node has become the owner of keys that it has used
		return e.call(e.members.Self, msg, done)
	}
	return e.cfg.Network.Request(to.Name, msg, done)
}

// chargeUsage applies the usage that another node has reported, under this node's own policy for the key.
func (e *Engine) chargeUsage(now int64, r *owner.Request, d *owner.Decision) {
	r.Hash, r.Partition = e.place(r.Policy.Limit, r.Key)
	named := r.Policy
	e.useOwnPolicy(r, now)
	if r.Policy.Text != named.Text {
		r.Usage.Former = named
	}
	e.decide(now, r, d)
}

// accepts says that this node keeps enough tokens back for another node's standing credit under their policy.
func (e *Engine) accepts(theirs *owner.Policy) bool {
	if theirs.Limit == ThrottleLimit {
		return !e.values.throttlesFull(e.Now())
	}
	l, ok := e.Lookup(theirs.Limit)
	if !ok { // this node decides by the policy that requests bring
		e.acceptedUnknown.Store(true)
		return true
	}
	variant := l.chosen(theirs.Quota)
	if theirs.Quota.Source == quota.Overridden { // this node may not have heard of the override yet
		variant = l.variant(theirs.Quota)
	}
	if variant == nil || theirs.Quota.Source != quota.Defined {
		l.hadVariants.Store(true)
	}
	return variant == nil || variant.def.Load().covers(theirs)
}

// covers says that this definition keeps back at least what another node's policy allows that node to spend.
func (def *definition) covers(theirs *owner.Policy) bool {
	return def.HasAllowance && def.Text == theirs.Text && def.Overshoot >= theirs.Overshoot
}

// survey goes on completing the list of near keys. It returns when it wants to be called again, or 0.
// While it waits for something else, the tick calls it again.
func (e *Engine) survey(now int64) (next int64) {
	if e.lowBalance.Nodes() > 0 {
		if more := e.owner.Rescan(now, surveyStep); more {
			next = now + int64(time.Millisecond)
		}
	}
	e.syncs.SendRecalls()
	return next
}

// tickAllowances does what standing credit needs in each tick, on both sides. The cells must be folded before.
func (e *Engine) tickAllowances(now int64) {
	e.allowances.Tick(now)
	e.lowBalance.Expire(now)
	if !e.lowBalance.Complete() {
		e.loops.wake()
	}
}
