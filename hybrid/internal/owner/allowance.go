package owner

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// Other nodes spend standing credit without asking (package allowance), and report their uses later.
// This file counts those uses, and keeps tokens back for the uses that are still to come.

// receipt says up to where a node's uses of a key are counted. It travels with the record. So a node may report the
// same uses again, to this owner or to the next.
type receipt struct {
	holder  uint64 // the process
	account uint64 // see Uses.Account
	total   int64  // see Uses.Total
	at      int64  // when they were counted
}

// maxIdle bounds key.idle. Only a fault makes uses later than that.
const maxIdle = int64(time.Second)

// unseen returns how many of the tokens that a request reports are not counted in the record yet.
func (k *key) uncounted(r *Request) int64 {
	u := &r.Usage
	counted := u.Confirmed
	for _, x := range k.receipts {
		switch {
		case x.holder != r.From: // the receipt of another node
		case x.account > u.Account: // the request is older than the receipt
			return 0
		case x.account == u.Account:
			counted = max(counted, x.total)
		}
	}
	return max(0, u.Total-counted)
}

// addReceipts takes the receipts of a record whose use k has got. Of two receipts of one node, the later one stays.
// Without them, a report that has hung in a cut would count once more.
func (k *key) addReceipts(other *key) {
	for _, theirs := range other.receipts {
		i := slices.IndexFunc(k.receipts, func(x receipt) bool { return x.holder == theirs.holder })
		switch {
		case i < 0:
			k.receipts = append(k.receipts, theirs)
		case theirs.laterThan(k.receipts[i]):
			k.receipts[i] = theirs
		}
	}
	slices.SortStableFunc(k.receipts, func(a, b receipt) int { return cmp.Compare(a.at, b.at) })
}

// reportedToBoth returns the most usage that the owners of two records may both have counted, because a node has
// repeated a report that the first one had not confirmed. A receipt does not say where its count began, so this errs
// towards admitting, by at most one allowance for each node.
func (k *key) reportedToBoth(other *key) (tokens int64) {
	nodes := 2
	if set := k.owner.cfg.LowBalance; set != nil {
		nodes = max(nodes, set.Nodes())
	}
	for _, x := range k.receipts {
		for _, y := range other.receipts {
			sameAge := max(x.at-y.at, y.at-x.at) <= k.owner.cfg.Tick // ages are not exact
			isCopy := sameAge && !k.unknownTo(other, x) && !other.unknownTo(k, y)
			if x.holder == y.holder && x.account == y.account && !isCopy {
				tokens += min(x.total, y.total, k.policy.Allowance(nodes))
			}
		}
	}
	return tokens
}

// unknownTo says that a receipt of k was written by an owner of which other has never heard.
func (k *key) unknownTo(other *key, x receipt) bool {
	return slices.ContainsFunc(k.versions, func(v version) bool {
		return other.version(v.epoch) < 0 && v.first <= x.at && x.at <= v.at
	})
}

func (x receipt) laterThan(y receipt) bool {
	if x.account != y.account {
		return x.account > y.account
	}
	return x.total > y.total
}

// spentAt returns the time as of which the last n tokens of a request's uses count.
// The node tells when its uses will have refilled, so they count from one refill time before that.
func (k *key) spentAt(r *Request, n int64) int64 {
	refill := min(float64(n)*float64(r.Policy.Interval), float64(longestRefill))
	return min(k.now, r.Usage.Sent, r.Usage.RefilledAt-int64(refill))
}

// hasLatestUse says that a request reports uses which are later than all that the record knows.
func (k *key) hasLatestUsage(r *Request) bool {
	n := k.uncounted(r)
	return n > 0 && k.spentAt(r, n) >= k.state.Updated
}

// countUses charges the uses of a request as of their time. So a late report costs the key no refill.
func (k *key) countUsage(r *Request) {
	n := k.uncounted(r)
	if n == 0 || k.policy.Permits {
		return
	}
	rule, at := k.policy.Rule, k.spentAt(r, n)
	inOrder := len(k.state.Data) == 0 || at > k.state.Updated
	if inOrder && rule.Reset(k.state, at) == 0 { // the key was full when the uses began
		k.noteFull(k.record.Expires, at)
	}
	var used time.Duration // of the idle time
	k.state, used = rule.ChargeLate(k.state, at, n, k.idleSince(at))
	// What is left of the idle time counts as its earliest part. So no later report can use the same refill again.
	k.fullAt -= int64(used)
	k.idle = max(0, k.idle-int64(used))
	k.spent += min(n, maxSpent)
	k.changed = true

	// The record stays for a while even if the tokens have refilled by now, because it says which refill is used up.
	k.record.Expires = max(k.record.Expires, k.now+1)
	k.receipts = slices.DeleteFunc(k.receipts, func(x receipt) bool { return x.holder == r.From })
	k.receipts = append(k.receipts, receipt{holder: r.From, account: r.Usage.Account, total: r.Usage.Total, at: k.now})
}

// idleSince returns for how long the key has been full since a time. A full key loses its refill. If the owner had
// known of the uses in time, that refill would have paid for them, so it does now.
func (k *key) idleSince(at int64) time.Duration {
	idle := max(0, k.fullAt-at)
	// The record knows only the last idle time. So for very late uses, all time before it counts as idle too.
	veryLate := k.now-at > maxIdle
	if !veryLate {
		idle = min(idle, k.idle)
	}
	return time.Duration(idle)
}

// noteFull notes that the key was full between two times, and is used again at the second one.
func (k *key) noteFull(from, to int64) {
	k.fullAt = to
	if k.policy.HasAllowance {
		k.idle = min(max(0, to-from), maxIdle)
	}
}

// hasStanding says that other nodes may have standing credit for the key, while it is not near its limit.
func (k *key) hasAllowance() bool {
	set := k.owner.cfg.LowBalance
	return set != nil && k.policy.Allowance(set.Nodes()) > 0
}

// keepBack sets k.kept, the tokens that are reserved for standing credit. A request that needs them puts the key on the
// list of near keys. The request must wait until all nodes have heard of that, and have reported their uses.
// Call it only for a key that has standing credit.
func (k *key) withholdReserve(r *Request) (wait bool) {
	k.withheld = k.policy.allowanceReserve()
	if !r.Policy.HasAllowance || !k.needsAllUsage(r) {
		return false
	}
	set := k.owner.cfg.LowBalance
	var position lowbalance.Position
	position, k.lowBalanceUntil = set.Add(k.now, r.Policy.Limit, r.Hash, k.now+k.owner.minLowBalanceTime())
	if set.Await(k.now, position, r.Partition) {
		return r.Op != Report // a report brings the uses that others wait for
	}
	k.withheld = 0 // no node has unreported uses or standing credit any more
	return false
}

// leastListing is the least time for which a key stays on the list of near keys. A request that waits for a recall must
// come back within that time. Otherwise it would list the key anew, and wait for another recall.
func (o *Owner) minLowBalanceTime() int64 { return o.cfg.Farthest.Wait(2 * o.cfg.Tick) }

// needsAllUses says that the outcome of a request depends on uses that other nodes have not reported yet.
func (k *key) needsAllUsage(r *Request) bool {
	limit := k.policy.Rule.Limit()
	switch r.Op {
	case Take, Check, Reserve:
		return r.N <= limit && k.available()-k.withheld < r.N
	case Charge:
		return r.N > 0 && k.available()-k.withheld < r.N
	case Settle:
		excess := k.excess(r)
		return excess > 0 && k.available()-k.withheld < excess
	case Report:
		return r.Grant.Want > 0 && k.available() < k.withheld
	}
	return k.fillsUp(r)
}

// fillsUp says that a request gives back more than the owner has counted. So it also gives back unreported uses.
func (k *key) fillsUp(r *Request) bool {
	unnamedRefund := r.Op == Refund && r.At == 0
	if unnamedRefund {
		return r.N > k.policy.Rule.Limit()-k.remaining()
	}
	return r.Op == Reset
}

// listIfNear says whether the key has less than its reserve. It then lists the key until three quarters have refilled.
func (k *key) markIfLow(limit string, hash uint64) (low bool) {
	if !k.hasAllowance() || k.available() >= k.policy.allowanceReserve() {
		return false
	}
	cfg, rule := &k.owner.cfg, k.policy.Rule
	threeQuarters := rule.Limit() - rule.Limit()/4
	until := k.after(rule.Wait(k.withGrantsSpent(), k.now, threeQuarters))
	if k.outstanding() > 0 {
		until += 2 * cfg.GrantTTL // granted credit may be spent later
	}
	_, k.lowBalanceUntil = cfg.LowBalance.Add(k.now, limit, hash, max(until, k.now+k.owner.minLowBalanceTime()))
	return true
}

// awaitsRestart says that a request must wait, because nodes may hold standing credit from before a change.
// Config.Near must be set.
func (o *Owner) awaitsRestart(now int64, r *Request) bool {
	set := o.cfg.LowBalance
	if set.Complete() || r.Op == Report {
		return false
	}
	start, _ := set.Start()
	mayBeHeld := r.Policy.HasAllowance || r.Policy.hadAllowance
	return mayBeHeld && set.Await(now, start, r.Partition)
}

// survey is how far Survey has come.
type rescan struct {
	start lowbalance.Position
	next  int          // partition
	rest  []recordName // the records of that partition that the first step has left over
}

type recordName struct{ table, key string }

// Survey looks through the records after a restart of the list of near keys, and lists those that belong there.
// It returns true when it has used up its budget, which is a number of records.
// It returns false when it is done, or waits for a partition or a holder.
// Call it from one goroutine at a time, and send the list's recalls afterwards.
func (o *Owner) Rescan(now int64, budget int) (more bool) {
	set, s := o.cfg.LowBalance, &o.rescan
	if set.Complete() {
		return false
	}
	start, table := set.Start()
	step := max(1, budget/8)
	if s.start != start {
		*s = rescan{start: start}
	}
	for s.next < len(o.cells.byPartition) {
		if budget <= 0 {
			return true
		}
		looked, ok := o.rescanPartition(now, table, s.next, step)
		if !ok {
			return false
		}
		budget -= looked
		if len(s.rest) == 0 {
			s.next++
		}
	}
	set.Completed(start)
	return false
}

// surveyPartition looks at step records at most, and leaves the others in survey.rest.
// ok is false if the survey must wait: for the member table, for the partition to open, or for a holder's uses.
func (o *Owner) rescanPartition(now int64, table replica.ViewID, partition, step int) (looked int, ok bool) {
	p, decides := o.Store.Lock(partition, now)
	defer p.Unlock()
	owned, known := p.OwnedUnder(table)
	if !known { // the partition has its role from another member table
		o.rescan.rest = nil
		return 0, false
	}
	if !owned {
		o.rescan.rest = nil
		return 0, true
	}
	if !decides || o.cfg.LowBalance.Await(now, o.rescan.start, partition) {
		return 0, false
	}
	o.Flush(p)                         // a cell may keep back too little by now
	if o.cfg.LowBalance.Nodes() == 1 { // nobody can hold standing credit
		o.rescan.rest = nil
		return 0, true
	}
	return o.rescanRecords(now, p, step), true
}

// surveyRecords looks at the next records of a partition. It works in steps, because requests wait for the lock.
// Callers of a throttle can put all keys into one partition, each with a rule that must be parsed.
// A key that is added between two steps lists itself.
func (o *Owner) rescanRecords(now int64, p *replica.Partition, step int) (looked int) {
	const parseWeight = 100 // parsing a rule takes about as long as so many records
	s := &o.rescan
	look := func(r *replica.Record) {
		looked++
		if o.Costly(r) {
			looked += parseWeight
		}
		o.Imported(now, r)
	}
	if len(s.rest) == 0 {
		p.Each(func(r *replica.Record) {
			if looked < step {
				look(r)
			} else {
				s.rest = append(s.rest, recordName{r.Table, strings.Clone(r.Key)})
			}
		})
	}
	var r replica.Record
	for looked < step && len(s.rest) > 0 {
		name := s.rest[0]
		s.rest = s.rest[1:]
		if found := p.Get(name.table, name.key, &r); found {
			look(&r)
		} else {
			looked++
		}
	}
	if len(s.rest) == 0 {
		s.rest = nil
	}
	return looked
}

// Imported puts a record on the list of near keys, if it belongs there. The record's partition is locked.
func (o *Owner) Imported(now int64, r *replica.Record) {
	if kv.IsTable(r.Table) || replica.IsInternal(r.Table) || o.cfg.LowBalance == nil {
		return
	}
	k := o.newKey(now)
	defer k.free()
	if k.readCurrent(r) && k.policy.HasAllowance {
		hash, _ := o.cfg.Place(r.Table, r.Key)
		k.markIfLow(r.Table, hash)
	}
}
