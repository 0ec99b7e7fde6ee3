// Package failover decides for keys whose owners do not answer, and keeps what these owners must hear later.
//
// For each such key the node has a small bucket of its own, its share. Tokens taken from the share are a debt
// (debt.go). The share starts from the last balance that the node knows (balance.go). In a short outage, a
// stand-in decides from a pool instead (standin.go). Times are nanoseconds of this node's clock.
package failover

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
)

// ownerBackIn is the wait that a refusal names if only the silence of the owner stands in the way.
const ownerBackIn = time.Second

// Table is the fallback of one node. It is safe for concurrent use.
type Table struct {
	budget *budget.Budget
	parts  []partition
	debts  atomic.Int64
	bytes  atomic.Int64  // of the debts
	turn   atomic.Uint32 // the partition at which eviction goes on
}

type partition struct {
	mu       sync.Mutex
	balances *keytable.Table
	pools    *keytable.Table // of the keys for which this node stands in
	debts    map[name]*debt
	due      []*debt // to be paid, the oldest first

	outageSince atomic.Int64 // 0: there is no outage; see NoteOwner
}

// name identifies a key among those of all limits.
type name struct{ limit, key string }

func nameOf(r *owner.Request) name { return name{r.Policy.Limit, r.Key} }

// New returns an empty table.
func New(partitions int, b *budget.Budget) *Table {
	t := &Table{budget: b, parts: make([]partition, partitions)}
	for i := range t.parts {
		t.parts[i].balances = keytable.New(b, budget.Credit)
		t.parts[i].pools = keytable.New(b, budget.Credit)
	}
	return t
}

func (t *Table) lock(partition int) *partition {
	p := &t.parts[partition]
	p.mu.Lock()
	return p
}

// share is a node's own bucket for one key.
type share struct {
	rule  *bucket.Rule // nil: the owner has answered since the last use
	k     int          // the rule is one k-th of the limit
	state bucket.State
	first int64 // the most that the first request may cost
	taken int64 // tokens since the share began

	refusal Balance // the last one by a stand-in
}

// Denies says that the key cannot have the tokens of a take, by what this node knows. Nobody need be asked then.
func (t *Table) Denies(r *owner.Request, b Balance, now int64) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	return p.debts[nameOf(r)].refusal(r, b, now).Wait > 0
}

// refusal returns the refusal that follows from a balance and the debt, or from a stand-in's last refusal.
// Its Wait is 0 if there is none. The debt may be nil.
func (owing *debt) refusal(r *owner.Request, b Balance, now int64) owner.Decision {
	unpaid := owing.unpaid()
	if owing != nil && owing.share.repeatsRefusal(r, now) {
		b, unpaid = owing.share.refusal, 0 // the pool has counted the debt
	}
	return owner.Decision{Status: owner.Denied, Wait: b.Wait(r.N+unpaid, now), Free: b.Free - unpaid,
		ResetAfter: b.Reset(now)}
}

func (s *share) repeatsRefusal(r *owner.Request, now int64) bool {
	recent := now < s.refusal.At+int64(repeatRefusal)
	return recent && s.refusal.Rule == r.Policy.Rule && s.refusal.Wait(r.N, now) > 0
}

// Take decides a take from one k-th of the limit. A request that costs more may pass too: see admits.
func (t *Table) Take(r *owner.Request, b Balance, k int, now int64) (d owner.Decision) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	owing := p.debts[nameOf(r)]
	if refusal := owing.refusal(r, b, now); refusal.Wait > 0 {
		return refusal
	}
	owing = t.debt(p, r, now)
	if owing == nil {
		return owner.Decision{Status: owner.Full}
	}
	s := owing.shareOf(b, k, now)
	if s.admits(r.N, now) {
		s.state = s.rule.Charge(s.state, now, r.N)
		s.taken += r.N
		owing.add(r.N, now)
		d.Status = owner.OK
		d.Wait = s.rule.Delay(s.state, now)
	} else {
		d.Status = owner.Denied
		d.Wait = max(1, min(s.rule.Wait(s.state, now, r.N), s.rule.Reset(s.state, now), ownerBackIn))
	}
	d.Free = s.rule.Remaining(s.state, now)
	d.ResetAfter = s.rule.Reset(s.state, now)
	return d
}

// admits says whether n tokens pass. More tokens than the share has pass if they are its first and the key had room for
// them, or if the share is full. The share is in debt then. Otherwise a costly request would never pass.
func (s *share) admits(n, now int64) bool {
	if n <= s.rule.Remaining(s.state, now) {
		return true
	}
	fitsAsFirst := s.taken == 0 && n <= s.first
	return fitsAsFirst || s.rule.Reset(s.state, now) == 0
}

// shareOf returns the share for k nodes. A new share begins with 1/k of the last known balance.
func (owing *debt) shareOf(b Balance, k int, now int64) *share {
	s, whole := &owing.share, owing.policy.Rule
	leftAlone := k == 1 && s.k > 1 // all that the key has left is this node's now
	switch {
	case s.rule == nil || leftAlone:
		*s = share{rule: whole.Share(k, 0), k: k}
		unpaid := owing.paying + whole.Limit() - whole.Remaining(owing.state, now)
		s.first = b.Remaining(now) - unpaid
		if s.first < whole.Limit() {
			own := max(0, s.first) / int64(k)
			s.state = s.rule.Charge(s.state, now, max(0, s.rule.Limit()-own))
		}
	case s.k != k:
		s.convert(whole, k, false, now)
	}
	return s
}

// convert carries the share over to another limit or another number of nodes. A share gains nothing when there are
// fewer nodes, because the others may have spent theirs.
func (s *share) convert(whole *bucket.Rule, k int, keepDebt bool, now int64) {
	to, left := whole.Share(k, 0), s.rule.Remaining(s.state, now)
	s.state = to.Convert(s.state, now, s.rule, keepDebt)
	if k < s.k {
		s.state = to.Charge(s.state, now, to.Remaining(s.state, now)-left)
	}
	s.rule, s.k = to, k
}

// Drop forgets the balances, the pools and the debts of a limit.
func (t *Table) Drop(limit string) {
	for i := range t.parts {
		p := t.lock(i)
		p.balances.Drop(limit)
		p.pools.Drop(limit)
		for _, owing := range p.due {
			if owing.policy.Limit == limit {
				owing.tokens = 0
				owing.state = bucket.State{}
				owing.share = share{}
				owing.later = nil
			}
		}
		p.mu.Unlock()
	}
}
