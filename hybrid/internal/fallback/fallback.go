// Package fallback decides for keys whose owners do not answer, and keeps what these owners must hear later.
//
// For each such key the node has a small bucket of its own, its share. Tokens taken from the share are a debt
// (debt.go). The share starts from the last balance that the node knows (balance.go). Times are nanoseconds of this
// node's clock.
package fallback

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
	debts    map[name]*debt
	due      []*debt // to be paid, the oldest first
}

type name struct{ limit, key string }

// New returns an empty table.
func New(partitions int, b *budget.Budget) *Table {
	t := &Table{budget: b, parts: make([]partition, partitions)}
	for i := range t.parts {
		t.parts[i].balances = keytable.New(b, budget.Credit)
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
	k     int
	state bucket.State
	first int64 // the most that the first request may cost
	taken int64
}

// Take decides a take from one k-th of the limit. A request that is too dear for that share passes if it is the first
// one and the key had room for it, or if the share is full. The share is in debt then.
func (t *Table) Take(r *owner.Request, b Balance, k int, now int64) (d owner.Decision) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	x := p.debts[name{r.Policy.Limit, r.Key}]
	if wait := b.Wait(r.N+x.unpaid(), now); wait > 0 {
		return owner.Decision{Status: owner.Refused, Wait: wait, Free: b.Free - x.unpaid(), ResetAfter: b.Reset(now)}
	}
	if x = t.debt(p, r, now); x == nil {
		return owner.Decision{Status: owner.Full}
	}
	s := x.shareOf(b, k, now)
	if r.N <= s.rule.Remaining(s.state, now) || s.taken == 0 && r.N <= s.first || s.rule.Reset(s.state, now) == 0 {
		s.state, s.taken = s.rule.Charge(s.state, now, r.N), s.taken+r.N
		x.add(r.N, now)
		d.Status, d.Wait = owner.OK, s.rule.Delay(s.state, now)
	} else {
		d.Status = owner.Refused
		d.Wait = max(1, min(s.rule.Wait(s.state, now, r.N), s.rule.Reset(s.state, now), ownerBackIn))
	}
	d.Free, d.ResetAfter = s.rule.Remaining(s.state, now), s.rule.Reset(s.state, now)
	return d
}

// shareOf returns the share for k nodes. A new share begins with 1/k of the last known balance.
func (x *debt) shareOf(b Balance, k int, now int64) *share {
	s, whole := &x.share, x.policy.Rule
	switch {
	case s.rule == nil || k == 1 && s.k > 1:
		*s = share{rule: whole.Share(k, 0), k: k}
		s.first = b.Remaining(now) - x.paying - (whole.Limit() - whole.Remaining(x.state, now))
		if s.first < whole.Limit() {
			s.state = s.rule.Charge(s.state, now, max(0, s.rule.Limit()-max(0, s.first)/int64(k)))
		}
	case s.k != k:
		s.convert(whole, k, false, now)
	}
	return s
}

func (s *share) convert(whole *bucket.Rule, k int, keepUsed bool, now int64) {
	to := whole.Share(k, 0)
	s.rule, s.k, s.state = to, k, to.Convert(s.state, now, s.rule, keepUsed)
}

// Drop forgets the balances and the debts of a limit.
func (t *Table) Drop(limit string) {
	for i := range t.parts {
		p := t.lock(i)
		p.balances.Drop(limit)
		for _, x := range p.due {
			if x.policy.Limit == limit {
				x.tokens, x.state, x.share, x.later = 0, bucket.State{}, share{}, nil
			}
		}
		p.mu.Unlock()
	}
}
