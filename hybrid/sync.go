package hybrid

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/allowance"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/wire"
)

// This file is what an owner does for the standing credit of other nodes: it answers their syncs and recalls.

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

// countUses reads a sync, and counts its uses. It calls counted with the decision on each key.
// With needsAge, it puts off uses of unknown age: they may have hung in a cut, and be of a window that is long over.
func (e *Engine) countUses(now int64, in *wire.Reader, needsAge bool,
	counted func(*owner.Request, *owner.Decision)) allowance.Sync {
	ownTime := func(process uint64, t int64) int64 {
		if process == e.members.Process() {
			return min(t, now)
		}
		return e.members.Running(process).LocalTime(t, now)
	}
	var d owner.Decision
	return allowance.ReadSync(in, ownTime, func(r *owner.Request) {
		if r.Policy == nil {
			counted(r, &owner.Decision{Status: owner.Unsupported})
			return
		}
		if needsAge && !e.knowsClockOf(r.From) {
			counted(r, &owner.Decision{Status: owner.Retry})
			return
		}
		r.Hash, r.Partition = e.place(r.Policy.Limit, r.Key)
		named := r.Policy
		e.useOwnPolicy(r, now)
		if r.Policy.Text != named.Text {
			r.Usage.Former = named
		}
		e.decide(now, r, &d)
		counted(r, &d)
	})
}

// knowsClockOf says that this node can convert the times of a process to its own clock.
func (e *Engine) knowsClockOf(process uint64) bool {
	return process == e.members.Process() || e.members.Running(process).ClockKnown()
}

// serveSync counts the uses of a sync, and renews the standing credit of the node that has sent it.
func (e *Engine) serveSync(now int64, in *wire.Reader) []byte {
	var reply allowance.Reply
	hasRoom := true
	sync := e.countUses(now, in, true, func(r *owner.Request, d *owner.Decision) {
		count := allowance.Count{OK: d.Status == owner.OK, Used: d.Used, ResetAfter: d.ResetAfter}
		reply.Counts = append(reply.Counts, count)
		if d.Status == owner.Full && r.Policy.Limit != ThrottleLimit { // full throttles end only their own credit
			hasRoom = false
		}
	})
	if in.Err() != nil {
		return nil
	}
	var complete bool
	if hasRoom && !e.budget.Tight() && e.owner.Store.Leased(now) {
		reply.News, complete, reply.Leased = e.lowBalance.Renew(now, sync.Table, sync.From, sync.Cursor)
	}
	for _, policy := range sync.Policy {
		reply.Accepted = append(reply.Accepted, complete && e.accepts(policy))
	}
	if start, _ := e.lowBalance.Start(); start > reply.News.End { // the list has restarted since the news
		clear(reply.Accepted)
	}
	return encoded(reply.Write)
}

// accepts says that this node keeps enough tokens back for another node's standing credit under their policy.
func (e *Engine) accepts(theirs *owner.Policy) bool {
	if theirs == nil || !theirs.HasAllowance || e.lowBalance.Suspended(theirs.Limit) {
		return false
	}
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

// sendRecalls sends the recalls of standing credit that are due.
func (e *Engine) sendRecalls() {
	for _, recall := range e.lowBalance.Recalls() {
		msg := encoded(func(w *wire.Writer) { allowance.WriteRecall(w, &recall) })
		done := func(answer []byte, _ error) { e.recallAnswered(&recall, answer) }
		if err := e.callMember(recall.To, msg, done); err != nil {
			e.lowBalance.Failed(&recall)
		}
	}
}

// recallAnswered counts the uses in the answer to a recall. The answer is empty if none will come.
func (e *Engine) recallAnswered(recall *lowbalance.Recall, answer []byte) {
	var sync allowance.Sync
	var behind []int // the partitions whose uses this node could not count
	ok := decoded(answer, func(in *wire.Reader) {
		in.Uint() // the kind
		sync = e.countUses(e.Now(), in, false, func(r *owner.Request, d *owner.Decision) {
			if d.Status == owner.Retry && !slices.Contains(behind, r.Partition) {
				behind = append(behind, r.Partition)
			}
		})
	})
	if !ok {
		e.lowBalance.Failed(recall)
		return
	}
	if sync.Table != recall.Table {
		sync.Cursor = 0
	}
	e.lowBalance.Answered(recall, sync.Cursor, behind)
	if !e.lowBalance.Complete() && len(behind) == 0 {
		e.loops.wake()
	}
}

// survey goes on completing the list of near keys. It returns when it wants to be called again, or 0.
// While it waits for something else, the tick calls it again.
func (e *Engine) survey(now int64) (next int64) {
	if e.lowBalance.Nodes() > 0 {
		if more := e.owner.Rescan(now, surveyStep); more {
			next = now + int64(time.Millisecond)
		}
	}
	e.sendRecalls()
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
