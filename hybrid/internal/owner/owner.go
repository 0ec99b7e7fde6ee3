// Package owner decides for the keys that this node owns. A node alone, and a node in mode split, run the same code.
//
// Owner.Decide reads the key's record, applies the limit's rule, and writes the record back.
// All times are nanoseconds of this node's clock.
//
// # Words
//
//   - policy: the rule of one quota of a limit, and how a cluster treats it (policy.go).
//   - key: a record, unpacked for one request (key.go). record.go has its bytes, and tokens.go the operations on it.
//     convert.go brings it under a new policy. The key of a concurrency limit has permits instead (permit.go).
//   - cell: a token bucket in recent use, as one number. It decides takes without a lock (cell.go).
//   - grant: credit that one node has asked for. A recall asks for the rest back (credit.go).
//     An acting owner keeps what it has admitted in a grant too (failover.go).
//   - uses: tokens that a node has spent on standing credit. A receipt says which are counted (standing.go).
//   - reserve: the half of a key that the owner keeps back for unreported uses.
//   - reservation: a take that the record lists until it is settled (reservation.go).
//   - version: what one owner has done to a record. merge.go joins the records of two owners by their versions.
//   - memo: the decision on a request with an idempotency key, kept for its repeats (memo.go).
package owner

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/invariant"
	"github.com/jatah-io/jatah/internal/keytable"
	"github.com/jatah-io/jatah/internal/roundtrip"
)

// Node is what an owner asks its node, under the lock of a partition.
type Node interface {
	// Process is the number of this process.
	Process() uint64
	// Alive says whether a process may still run.
	Alive(process uint64) bool
	// HasNonMembers says that some living processes are not in the member table.
	HasNonMembers() bool
	// Grace bounds the time in which a lost key lets nothing in: see Owner.lost. Negative means no bound.
	Grace() time.Duration
}

// Config is what an Owner needs.
type Config struct {
	Node        Node
	Policy      func(limit string, q quota.Quota, key string) *Policy // as this node defines them; nil if it does not
	Place       func(limit, key string) (hash uint64, partition int)
	LowBalance  *lowbalance.Set // nil: no other node has standing credit
	Idempotency *IdempotencyBudget
	Started     int64 // when the node started
	Tick        int64
	GrantTTL    int64                 // how long a node may spend credit that was not renewed
	RecallWait  func(now int64) int64 // how long a request waits for recalled credit
	Farthest    *roundtrip.Farthest

	// RoomForThrottle says whether the throttles have room for a new key. It runs under the lock of the partition.
	ThrottleFits func(partition, bytes int, now int64) bool
}

// Owner decides on the records of one store. It is safe for concurrent use.
type Owner struct {
	Store   *replica.Store
	Charged atomic.Uint64 // tokens that were counted after they were spent
	cfg     Config
	budget  *budget.Budget
	now     func() int64
	cells   cells
	rescan  rescan
	denials []denials // by partition, under its lock; nil if no other node asks

	duplicates [][]string // memos that wait for the record of their key; by partition, under its lock
}

// New returns an owner with an empty store.
func New(cfg Config, store replica.Config) *Owner {
	o := &Owner{cfg: cfg, budget: store.Budget, now: store.Now}
	o.cells.byPartition = make([]index.Index[Cell], store.Partitions)
	o.duplicates = make([][]string, store.Partitions)
	if store.Send != nil {
		o.denials = make([]denials, store.Partitions)
	}
	store.Contents = o
	o.Store = replica.New(store)
	return o
}

// Decide carries out a request, and writes the answer to d. The caller must pass the recalls on to their holders.
// If the owner cannot decide now, d has the status Retry.
func (o *Owner) Decide(now int64, r *Request, d *Decision) (recalls []Recall) {
	*d = Decision{}
	p, decides := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	if !decides && r.NeedsOnlyItsRecord() {
		decides = o.Store.DecidesEarly(p, now, r.Policy.Limit, r.Key, r.Policy.AwaitsBackup())
	}
	lacksRecords := p.LostAt() != 0
	lost := lacksRecords && o.lost(p, now, r)
	mayExceedLimit := lost && r.Op.Has(Admits)
	if !decides || mayExceedLimit {
		return nil
	}
	if lacksRecords && o.undoesLostTake(p, now, r) {
		return nil
	}
	if o.cfg.LowBalance != nil && o.awaitsRestart(now, r) {
		return nil
	}
	if invariant.Enabled {
		o.Store.AssertLeaseholder(p, now, r.Policy.Limit, r.Key)
	}
	if r.Idempotency != nil {
		return o.decideIdempotent(p, now, r, d, lost)
	}
	k := o.apply(p, now, r, d, lost)
	recalls = k.recalls
	k.free()
	return recalls
}

// carryOut applies a request to its key, and stores the key. lost is from Owner.lost. The caller must free the key.
func (o *Owner) apply(p *replica.Partition, now int64, r *Request, d *Decision, lost bool) *key {
	cell := o.findCell(r.Partition, r.Hash, r.Policy.Limit, r.Key)
	if cell != nil {
		now = o.freeze(p, cell)
	}
	k := o.load(p, now, r)
	if k.mayInclude(r, p.OwnerEpoch()) {
		r.N = 0
	}
	if lost {
		k.noGrantUntil = k.now + 1 // no credit either
	}
	var g *grant
	force := r.Force
	if r.reportsEscrow() {
		k.countUsage(r)
		g = k.applyReport(r)
		force = force || k.mustStoreUsage(r)
	}
	d.Status = OK
	if r.Policy.Permits {
		k.decidePermit(r, d)
		if r.Op == Release && p.LostAt() != 0 {
			// A lost list may come back with this permit. It must find a newer one.
			k.changed = true
			k.record.Expires = max(k.record.Expires, k.after(time.Duration(r.N)))
		}
	} else {
		k.decideTokens(g, r, d)
		if o.denials != nil {
			o.trackDenials(k.now, r, d)
		}
	}
	if p.LostAt() != 0 && o.settlesLostReservation(p, now, r, d) {
		d.Status = Retry
	}
	if r.uncountedInMerge() {
		k.spent = 0
	}
	full := false
	if k.changed {
		full = !k.store(p, r.Policy.Limit, r.Key, d.ResetAfter, force)
	}
	givesBack := r.Op == Reset || r.Op == Refund || r.Op == Release
	madeFull := givesBack && d.ResetAfter == 0 // a key without a record is full too
	if full && !madeFull {
		*d = Decision{Status: Full}
	}
	if p.IsOpen() {
		o.updateCell(cell, k, r, d)
	} else if k.changed { // see Store.DecidesEarly
		p.Tie(r.Policy.Limit, r.Key)
	}
	return k
}

// NeedsOnlyItsRecord says that the record of the key is enough to decide. A repeat needs its memo too, and a throttle
// the marks of its partition.
func (r *Request) NeedsOnlyItsRecord() bool {
	return r.Idempotency == nil && !budget.OfValues(r.Policy.Limit)
}

// reportsCredit says that a request tells of granted credit, or of tokens that were spent on standing credit.
func (r *Request) reportsEscrow() bool { return r.Grant.ID != 0 || r.Usage.Total > 0 }

// mustStoreUses says that a key gets a record beyond the bounds, for the spent credit that a request has brought.
// A look or a refund must not fail for lack of room. And a reset must not end before the earlier uses are counted.
func (k *key) mustStoreUsage(r *Request) bool {
	b, set := k.owner.budget, k.owner.cfg.LowBalance
	isNew := k.spent > 0 && !k.hasRecord()
	if !isNew || b == nil || b.Overdrawn() || r.Policy.Limit == budget.ThrottleTable {
		return false
	}
	if r.Op == Report {
		return set != nil && b.Tight() && set.Has(r.Hash) // a reset lists its key while it waits for the reports
	}
	return r.Op == Peek || r.Op == Check || r.Op == Refund
}

// lost says that the owner must let nothing in, because the key's record may be among those that p has lost.
func (o *Owner) lost(p *replica.Partition, now int64, r *Request) bool {
	if !r.Policy.AwaitsBackup() {
		return false
	}
	ago := time.Duration(now - p.LostAt())
	if grace := o.cfg.Node.Grace(); grace >= 0 && ago >= grace {
		return false
	}
	if r.Policy.Permits { // the holders tell a new owner of their permits, if they can reach it
		return int64(ago) < 2*o.cfg.GrantTTL || o.cfg.Node.HasNonMembers()
	}
	return ago < r.Policy.Rule.Retention() // so long a lost use may still count
}

// undoesLostTake says that a refund must wait for a former owner, because only that one has counted the take.
func (o *Owner) undoesLostTake(p *replica.Partition, now int64, r *Request) bool {
	if r.Op != Refund || r.At == 0 {
		return false
	}
	takeIsLost := r.At < p.LostAt()
	recent := now < r.At+SettleWithin
	return takeIsLost && recent && o.cfg.Node.HasNonMembers() // the former owner may be among them
}

// settlesLostReservation says that a Settle must wait for a former owner, because only that one may know the seal.
func (o *Owner) settlesLostReservation(p *replica.Partition, now int64, r *Request, d *Decision) bool {
	unknown := r.Op == Settle && d.Status == Denied
	recent := now < p.LostAt()+SettleWithin
	return unknown && recent && o.cfg.Node.HasNonMembers()
}

// load returns the state of a key. A key has the plan of its last take.
func (o *Owner) load(p *replica.Partition, now int64, r *Request) *key {
	k := o.newKey(now)
	hash := r.TableHash
	if hash == 0 {
		hash = keytable.HashOf(r.Key).In(r.Policy.NameHash)
	}
	found := p.GetHashed(hash, r.Policy.Limit, r.Key, &k.record)
	if !found || !k.decode(r.Policy) {
		k.policy = cmp.Or(r.Usage.Former, r.Policy)
		return k
	}
	if len(k.grants) > 0 {
		k.writeOff()
	}
	if k.hasReservations() {
		k.expire()
	}
	if k.policy == r.Policy {
		return k
	}
	if former := r.Usage.Former; former != nil && former.Text == k.policy.Text {
		return k // all uses from before a change of the limit count before that change
	}
	// A key does not keep the quota of an override. The request's policy says which override holds now, if any.
	hadOverride := k.policy.Quota.Source == quota.Overridden
	if k.policy.Quota != r.Policy.Quota && !hadOverride {
		k.convert(o.cfg.Policy(r.Policy.Limit, k.policy.Quota, r.Key))
	}
	to := r.Policy
	if r.Op == Peek && hadOverride && k.policy.Quota.BillingDay != 0 { // a peek does not know the caller's billing day
		to = cmp.Or(o.cfg.Policy(r.Policy.Limit, k.policy.Quota, r.Key), k.policy)
	}
	sameQuota := k.policy.Quota == r.Policy.Quota
	otherKind := k.policy.Permits != r.Policy.Permits
	if r.Op.Has(SetsPlan) || sameQuota || hadOverride || otherKind || k.hasLatestUsage(r) {
		k.convert(to)
	}
	// After an override, only the next use tells the plan of the key. A peek must not store its guess.
	guessesPlan := r.Op == Peek && hadOverride && to.Quota.Source != quota.Overridden
	if guessesPlan && r.Grant.ID == 0 {
		k.changed, k.recalls = false, nil
	}
	return k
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
	r.Permit, r.Usage = 0, Usage{}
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
func (o *Owner) Expires(p *replica.Partition, now int64, r *replica.Record) int64 {
	if kv.IsTable(r.Table) {
		return kv.Expires(p, now, r)
	}
	if r.Table == budget.MemoTable {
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
	if k.hasReservations() {
		return k.retainUntil
	}
	if reset := k.policy.Rule.Reset(k.state, now); reset > 0 {
		return k.after(reset)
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
	k.expire()
	current := k.owner.cfg.Policy(r.Table, k.policy.Quota, r.Key)
	if current == nil { // this node does not define the limit, so the record's own policy holds
		return true
	}
	if current.Permits {
		return false
	}
	k.convert(current)
	k.policy = current
	return true
}
