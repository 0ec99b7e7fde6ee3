package failover

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/keytable"
)

const (
	// ActingPeriod is for how long after the start of an outage a node asks a stand-in. Later its share decides.
	// A cut may leave a stand-in and the owner on different sides, and both must not serve the whole rate for long.
	ActingPeriod = 3 * time.Second
	// keepPool is how long a stand-in keeps an idle pool, after the last node may have noticed the outage.
	// The pool must outlast the outage as each node sees it. Otherwise the same old record would give a second pool.
	keepPool = ActingPeriod + 2*time.Second
	// repeatRefusal is how long a node repeats the refusal of a stand-in, so that a flood stays local.
	repeatRefusal = 100 * time.Millisecond
)

// The side of the node that asks.

// NoteOwner tells whether the owner of a partition is available. Call it in each tick.
// An outage lasts until the owner is available and has got all debts of the partition.
func (t *Table) NoteOwner(partition int, available bool, now int64) {
	since := &t.parts[partition].outageSince
	if available && !t.owes(partition) {
		since.Store(0)
	} else {
		since.CompareAndSwap(0, now)
	}
}

func (t *Table) owes(partition int) bool {
	if t.Debts() == 0 {
		return false
	}
	p := t.lock(partition)
	defer p.mu.Unlock()
	return len(p.debts) > 0
}

// OutageIsShort says that a stand-in may still decide for a partition.
func (t *Table) OutageIsShort(partition int, now int64) bool {
	since := t.parts[partition].outageSince.Load()
	return since == 0 || now < since+int64(ActingPeriod)
}

// Follow takes in the decision of a stand-in. What it has let in is a debt. Follow returns false if there is no room.
//
// The pool stands for the shares of all nodes. So the share pays as much as it has, and keeps no more than the pool.
func (t *Table) Follow(r *owner.Request, d *owner.Decision, b Balance, k int, now int64) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	owing := t.debt(p, r, now)
	if owing == nil {
		return false
	}
	s := owing.shareOf(b, k, now)
	has := max(0, s.rule.Remaining(s.state, now))
	keeps := has
	if d.Status == owner.OK {
		owing.add(r.N, now)
		s.taken += r.N
		keeps -= r.N
	} else {
		s.refusal = Balance{Rule: owing.policy.Rule, At: now, Free: d.Free, Next: d.Next, ResetAfter: d.ResetAfter}
	}
	keeps = max(0, min(keeps, d.Free))
	s.state = s.rule.Charge(s.state, now, has-keeps)
	s.first = min(s.first, d.Free)
	return true
}

// The side of the stand-in.

// Act carries out a take, a check, a charge or a refund on the pool of a key, and returns the pool.
// The pool is a bucket under the whole limit. It begins as a copy of record, which is the state of the key as this
// node has it. Act may write over record.
// The status is Retry if the pool cannot decide. Other nodes may notice the outage up to noticeWithin later.
//
// Debts reach the record sooner or later, so to add the two would count tokens twice. The emptier one decides instead.
func (t *Table) Act(r *owner.Request, record bucket.State, noticeWithin, now int64) (
	d owner.Decision, pool bucket.State) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	rule := r.Policy.Rule
	pool = record
	var stored keytable.Record
	if p.pools.Get(r.Policy.Limit, r.Key, &stored) && now < stored.Expires {
		if stored.Rule != r.Policy.Text { // the key has changed its plan, and must not get a pool for each
			return d, pool
		}
		pool = bucket.State{Updated: stored.Updated, Data: slices.Clone(stored.Data)}
		beyondRecord := int64(rule.Tokens(pool, now) - rule.Tokens(record, now))
		pool = rule.Charge(pool, now, beyondRecord) // a negative number charges nothing
	} else if !t.roomForPool(r) {
		return d, pool
	}

	d.Status = owner.OK
	switch r.Op {
	case owner.Take:
		out, _ := rule.Take(&pool, now, r.N)
		d.Wait = out.Wait
		if !out.OK {
			d.Status = owner.Denied
		}
	case owner.Check:
		if d.Wait = rule.Wait(pool, now, 0); d.Wait > 0 {
			d.Status = owner.Denied
		}
	case owner.Charge:
		pool = rule.Charge(pool, now, r.N)
	case owner.Refund:
		pool = rule.Refund(pool, now, r.N, r.Taken(now))
	}
	d.Free = rule.Remaining(pool, now)
	d.Next = rule.Wait(pool, now, min(max(0, d.Free)+1, rule.Limit()))
	d.ResetAfter = rule.Reset(pool, now)

	keep := min(d.ResetAfter, keepPool+time.Duration(noticeWithin))
	kept := p.pools.Put(&keytable.Record{Table: r.Policy.Limit, Key: r.Key, Rule: r.Policy.Text,
		Updated: pool.Updated, Expires: now + int64(keep), Data: pool.Data}, false)
	if !kept {
		return owner.Decision{}, pool
	}
	return d, pool
}

// roomForPool says that a request may begin a pool. A refund has nothing to give back to a pool that does not exist.
func (t *Table) roomForPool(r *owner.Request) bool {
	return r.Op != owner.Refund && t.roomForHint(r)
}

// DropActing forgets the pool of a key that is full again.
func (t *Table) DropActing(r *owner.Request) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	p.pools.Delete(r.Policy.Limit, r.Key)
}
