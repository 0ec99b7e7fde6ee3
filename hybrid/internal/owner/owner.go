// Package owner decides for the keys that this node owns. A node alone, and a node in mode split, run the same code.
//
// Owner.Decide reads the key's record, applies the limit's rule, and writes the record back. key.go has the record's
// bytes. cell.go decides the takes of a key in recent use without a lock. standing.go counts what other nodes have
// spent on standing credit. credit.go grants credit and recalls it. refund.go takes tokens back, with the
// help of mark.go. permit.go lists permits. merge.go joins the records of two owners.
// All times are nanoseconds of this node's clock.
package owner

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/near"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/hybrid/internal/value"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
)

// Node is what an owner asks its node, under the lock of a partition.
type Node interface {
	// Process is the number of this process.
	Process() uint64
	// Alive says whether a process may still run.
	Alive(process uint64) bool
	// Outsiders says that some living processes are not in the member table.
	Outsiders() bool
	// Grace bounds the time for which careful limits do not decide lost keys. Negative means no bound.
	Grace() time.Duration
}

// Config is what an Owner needs.
type Config struct {
	Node       Node
	Policy     func(limit, plan, key string) *Policy // as this node defines them; nil if it does not
	Place      func(limit, key string) (hash uint64, partition int)
	Near       *near.List // nil: no other node has standing credit
	Tick       int64
	CreditTTL  int64 // how long a node may spend credit that was not renewed
	RecallWait int64 // how long a request waits for recalled credit

	// RoomForThrottle says whether the throttles have room for a new key. It runs under the lock of the partition.
	RoomForThrottle func(partition, bytes int, now int64) bool
}

// Owner decides on the records of one store. It is safe for concurrent use.
type Owner struct {
	Store    *replica.Store
	Charged  atomic.Uint64 // tokens that were counted after they were spent
	Restored atomic.Bool   // a state file was read
	cfg      Config
	budget   *budget.Budget
	saves    bool // see replica.Config.Saves
	now      func() int64
	cells    cells
	survey   survey
	refusals []refusals // by partition, under its lock; nil if no other node asks

	evictedMarks evictedMarks
}

// New returns an owner with an empty store.
func New(cfg Config, store replica.Config) *Owner {
	o := &Owner{cfg: cfg, budget: store.Budget, saves: store.Saves, now: store.Now}
	o.cells.byPartition = make([]index.Index[Cell], store.Partitions)
	o.evictedMarks.until = make([]int64, store.Partitions)
	if store.Send != nil {
		o.refusals = make([]refusals, store.Partitions)
	}
	store.Contents = o
	o.Store = replica.New(store)
	return o
}

// Decide carries out a request, and writes the answer to d. The caller must pass the recalls on to their holders.
func (o *Owner) Decide(now int64, r *Request, d *Decision) (recalls []Recall) {
	*d = Decision{}
	p, decides := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	lost := o.lost(p, now, r)
	if !decides || lost && (r.Op == Take || r.Op == Acquire) || o.undoesLostTake(p, now, r) {
		return nil
	}
	if o.awaitsRestart(now, r) {
		return nil
	}
	cell := o.findCell(r.Partition, r.Hash, r.Policy.Limit, r.Key)
	if cell != nil {
		now = o.freeze(p, cell)
	}
	k := o.load(p, now, r)
	defer k.free()
	if lost {
		k.calmUntil = k.now + 1 // no credit either
	}
	k.countUses(r)
	g := k.report(r)
	force := r.Force || k.mustStoreUses(r)
	d.Status = OK
	if r.Policy.Permits {
		k.decidePermit(r, d)
		if r.Op == Release && p.LostAt() != 0 {
			// A lost list may come back with this permit. It must find a newer one.
			k.changed, k.record.Expires = true, max(k.record.Expires, k.after(time.Duration(r.N)))
		}
	} else {
		k.decideTokens(g, r, d)
		o.trackRefusals(k.now, r, d)
	}
	noRoom := k.changed && !k.store(p, r.Policy.Limit, r.Key, d.ResetAfter, force)
	givesBack := r.Op == Reset || r.Op == Refund
	madeFull := givesBack && d.ResetAfter == 0 // a key without a record is full too
	if noRoom && !madeFull {
		*d = Decision{Status: Full}
	}
	o.updateCell(cell, k, r, d)
	return k.recalls
}

// mustStoreUses says that a key gets a record beyond the bounds, for the spent credit that a request has brought.
// A look or a refund must not fail for lack of room. And a reset must not end before the earlier uses are counted.
func (k *key) mustStoreUses(r *Request) bool {
	b, list := k.owner.budget, k.owner.cfg.Near
	isNew := k.spent > 0 && k.record.Rule == ""
	if !isNew || b == nil || b.Overdrawn() || r.Policy.Limit == budget.ThrottleTable {
		return false
	}
	if r.Op == Report {
		return list != nil && b.Tight() && list.Has(r.Hash) // a reset lists its key while it waits for the reports
	}
	return r.Op == Peek || r.Op == Check || r.Op == Refund
}

// lost says that the owner must let nothing in, because the key's record may have been lost.
func (o *Owner) lost(p *replica.Partition, now int64, r *Request) bool {
	if p.LostAt() == 0 || !r.Policy.Confirmed() {
		return false
	}
	ago, grace := time.Duration(now-p.LostAt()), o.cfg.Node.Grace()
	counts := ago < r.Policy.Rule.Memory()
	if r.Policy.Permits { // the holders tell a new owner of their permits, if they can reach it
		counts = int64(ago) < 2*o.cfg.CreditTTL || o.cfg.Node.Outsiders()
	}
	return counts && (grace < 0 || ago < grace)
}

// undoesLostTake says that a refund must wait for a former owner, because only that one has counted the take.
func (o *Owner) undoesLostTake(p *replica.Partition, now int64, r *Request) bool {
	return r.Op == Refund && r.At != 0 && r.At < p.LostAt() && now < r.At+SettleWithin && o.cfg.Node.Outsiders()
}

// load returns the state of a key. A key has the plan of the last request that used it.
func (o *Owner) load(p *replica.Partition, now int64, r *Request) *key {
	k := o.newKey(now)
	hash := keytable.HashOf(r.Key).In(r.Policy.NameHash)
	if !p.GetHashed(hash, r.Policy.Limit, r.Key, &k.record) || !k.decode(r.Policy) {
		k.policy = cmp.Or(r.Uses.Former, r.Policy)
		return k
	}
	k.writeOff()
	if former := r.Uses.Former; former != nil && former.Text == k.policy.Text {
		return k // all uses from before a change of the limit count before that change
	}
	if k.policy.Plan != r.Policy.Plan {
		k.convert(o.cfg.Policy(r.Policy.Limit, k.policy.Plan, r.Key))
	}
	uses := r.Op == Take || r.Op == Check || r.Op == Refund || r.Op == Charge && (r.At == 0 || r.N > 0)
	if uses || k.hasLatestUse(r) || k.policy.Plan == r.Policy.Plan || k.policy.Permits != r.Policy.Permits {
		k.convert(r.Policy)
	}
	if r.Op == Check && r.Credit.ID == 0 {
		k.changed, k.recalls = false, nil
	}
	return k
}

// convert brings the key under other policy. So a change of a limit need not look at any key.
func (k *key) convert(to *Policy) {
	if to == nil || to == k.policy && to.Since <= k.record.Updated {
		return
	}
	for i := range to.earlier {
		if t := &to.earlier[i]; t.Since > k.record.Updated && t.Plan == k.policy.Plan {
			k.convert(t)
		}
	}
	from := k.policy
	if to.Text == from.Text {
		return
	}
	expected := k.after(from.Rule.Reset(k.state, k.now))
	switch {
	case from.Permits != to.Permits:
		k.state.Data, k.permits, k.grants = k.state.Data[:0], k.permits[:0], k.grants[:0]
	case to.Permits:
	case from.Plan != to.Plan:
		k.state = to.Rule.Convert(k.state, k.now, from.Rule, true)
	case to.Since != 0:
		k.state = to.Rule.Convert(k.state, min(k.now, max(to.Since, k.record.Updated)), from.Rule, false)
	case len(k.versions) > 0 && !k.owner.Restored.Load(): // the limit changed before this member came. When is not known.
		at := k.now
		if to.Rule.PerSecond() > from.Rule.PerSecond() {
			at = k.record.Updated
		}
		k.state = to.Rule.Convert(k.state, at, from.Rule, false)
	default: // the record may come from a state file: used tokens stay used, but a lower burst makes no debt
		debt := min(0, from.Rule.Remaining(k.state, k.now))
		k.state = to.Rule.Convert(k.state, k.now, from.Rule, true)
		if more := debt - to.Rule.Remaining(k.state, k.now); more > 0 && to.Rule.Linear() {
			k.state = to.Rule.Refund(k.state, k.now, more, bucket.Taken{})
		}
	}
	if from.Permits || to.Permits {
		k.marks = k.marks[:0]
	} else {
		k.markConversion(from.Rule, to.Rule, expected)
	}
	k.idle = 0
	k.policy, k.changed, k.record.Updated = to, true, max(k.record.Updated, to.Since)
	k.recallAll() // the new policy may allow less than nodes hold
}

// decideTokens carries out an operation on tokens, and describes the key. g is the grant of the node that asks.
func (k *key) decideTokens(g *grant, r *Request, d *Decision) {
	awaitsRecall := k.keepBack(r)
	if k.fillsUp(r) && k.recallAll() { // spent credit must be counted before, not after
		awaitsRecall = true
	}
	switch {
	case awaitsRecall:
		d.Status = Retry
		k.describe(r, d)
	case r.Op == Take && len(k.grants) == 0:
		k.take(r, d)
	default:
		k.decide(r, d)
		k.answerCredit(g, r, d)
		k.describe(r, d)
	}
	d.Unconfirmed = k.announce(r.Policy.Limit, r.Hash)
}

// take decides a take of a key for which no credit is granted.
func (k *key) take(r *Request, d *Decision) {
	out, wasFull := k.policy.Rule.Take(&k.state, k.now, r.N)
	d.Wait = out.Wait
	k.describeAs(r, d, out.Remaining, out.Reset)
	if !out.OK {
		d.Status = Refused
		return
	}
	if wasFull {
		k.noteFull(k.record.Expires, k.now)
	}
	k.spent, k.changed = k.spent+r.N, true
}

// decide carries out any operation on tokens. It takes granted credit into account.
func (k *key) decide(r *Request, d *Decision) {
	rule := k.policy.Rule
	switch r.Op {
	case Take, Check:
		switch {
		case k.available() >= r.N, r.N == 0 && k.remaining() >= 0:
			if r.Op == Take {
				k.charge(r.N)
				d.Wait = rule.Delay(k.state, k.now)
			}
		case r.N <= rule.Limit() && k.awaitsCredit():
			d.Status = Retry
		default:
			d.Status, d.Wait = Refused, k.refuse(r.N)
		}
	case Charge:
		k.owner.Charged.Add(uint64(min(r.N, math.MaxUint32)))
		if r.At == 0 {
			k.charge(r.N)
		} else if r.N > 0 {
			k.chargeDebt(r)
		}
	case Refund:
		if r.At == 0 {
			k.refundUnnamed(r.N, r.Reset)
		} else {
			k.refund(r.N, r.At, r.Reset)
		}
	case Reset:
		k.reset()
	}
}

func (k *key) remaining() int64 { return k.policy.Rule.Remaining(k.state, k.now) }

func (k *key) charge(n int64) {
	if n == 0 {
		return
	}
	if k.policy.Rule.Reset(k.state, k.now) == 0 {
		k.noteFull(k.record.Expires, k.now)
	}
	k.state = k.policy.Rule.Charge(k.state, k.now, n)
	k.spent, k.changed = k.spent+min(n, 1<<53), true
}

// chargeDebt counts what a node has let in without the owner. Tokens that would have refilled by now are left out.
// Otherwise a user within the limit would pay for a long outage all at once, and be refused.
func (k *key) chargeDebt(r *Request) {
	rule, before := k.policy.Rule, k.remaining()
	if rule.Reset(k.state, k.now) == 0 {
		k.noteFull(k.record.Expires, k.now)
	}
	// Refill can have gone unused only until the key was last full.
	unused := time.Duration(max(0, k.fullAt-r.At)).Seconds() * rule.PerSecond()
	if due := float64(r.N) - unused; rule.Linear() && due >= float64(rule.Limit()-rule.Remaining(r.Debt, k.now)) {
		k.charge(r.N - int64(unused))
		return
	}
	k.state = rule.Add(k.state, r.Debt, k.now, r.N)
	k.spent, k.changed = k.spent+before-k.remaining(), true
}

// describe tells how the key stands after a request.
func (k *key) describe(r *Request, d *Decision) {
	k.describeAs(r, d, k.remaining(), k.policy.Rule.Reset(k.state, k.now))
}

func (k *key) describeAs(r *Request, d *Decision, remaining int64, reset time.Duration) {
	rule := k.policy.Rule
	d.Free, d.Used, d.ResetAfter = remaining-k.out(), rule.Limit()-remaining, reset
	if d.Used > 0 && (r.Op == Peek || r.From != k.owner.cfg.Node.Process()) {
		d.Next = rule.Wait(k.state, k.now, max(0, remaining)+1)
	}
	if r.Op == Peek {
		d.Plan, d.Burst, d.Balance = k.policy.Plan, rule.Limit(), rule.Tokens(k.state, k.now)
	}
}

// Look describes a key as of its record's last change, even from a backup or without a lease. It changes nothing.
// The time is 0 if there is no record, or if the key is full by now.
func (o *Owner) Look(now int64, r Request) (d Decision, at int64) {
	p, _ := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	if c := o.findCell(r.Partition, r.Hash, r.Policy.Limit, r.Key); c != nil {
		o.fold(p, c, c.tat.Load(), o.now())
	}
	if r.Op != Peek { // a peek keeps the plan of the key
		r.Op = Check
	}
	r.Permit, r.Uses = 0, Uses{}
	k := o.load(p, 0, &r)
	defer k.free()
	r.Op, at = Peek, k.now
	if r.Policy.Permits {
		k.now = max(k.now, now)
		k.decidePermit(&r, &d)
	} else {
		k.describe(&r, &d)
	}
	if k.after(d.ResetAfter) <= now {
		return d, 0
	}
	return d, at
}

// Expires returns until when a record is needed. That may be later than the record says, if its limit has changed.
func (o *Owner) Expires(now int64, r *replica.Record) int64 {
	if r.Table == value.Table {
		return 0
	}
	if until := o.cellExpires(now, r); until != 0 {
		return until
	}
	k := o.newKey(now)
	defer k.free()
	if !k.readCurrent(r) {
		return 0
	}
	if reset := k.policy.Rule.Reset(k.state, now); reset > 0 {
		return k.after(reset)
	}
	if k.keepMarks() && !k.handOverMarks() {
		return now // the record of this full key stays, unless a new key needs the room
	}
	return 0
}

// readCurrent unpacks a record of tokens, under the policy that this node has for it now.
func (k *key) readCurrent(r *replica.Record) (ok bool) {
	k.record = *r
	if !k.decode(nil) || k.policy.Permits {
		return false
	}
	k.writeOff()
	current := k.owner.cfg.Policy(r.Table, k.policy.Plan, r.Key)
	if current != nil && !current.Permits {
		k.convert(current)
		k.policy = current
	}
	return current == nil || !current.Permits
}
