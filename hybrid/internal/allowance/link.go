package allowance

import (
	"slices"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// link is what this node keeps for one owner under one member table.
type link struct {
	until    atomic.Int64 // the end of the lease
	hurried  atomic.Bool  // the next sync should not wait for the tick
	accounts index.Index[Account]
	table    *Table
	owner    replica.Member

	// Under the lock of the Table.
	near      map[uint64]bool     // the owner's list, by hash
	cursor    lowbalance.Position // of that list
	restarted lowbalance.Position // of the last whole list: the owner has accepted no policy before that
	accepted  map[policyID]bool   // the owner has the same definition
	wanted    []*owner.Policy     // the next sync asks the owner to accept them
	recent    []*owner.Policy     // the last policies that were wanted, also under former tables
	resumeBy  int64               // see resume
	wantedAt  int64               // when want last hurried a sync
	revokedAt int64               // when the owner last refused a lease
	usedAt    int64               // when standing credit was last spent or missed
	queue     []*Account          // they may have uses that are not on their way
	closed    []*Account          // they were closed with unconfirmed uses
	inFlight  int                 // syncs
}

// policyID is what decides how much standing credit a node has.
type policyID struct {
	limit, text string
	overshoot   int64
}

func idOf(policy *owner.Policy) policyID {
	return policyID{policy.Limit, policy.Text, policy.Overshoot}
}

func newLink(t *Table, m replica.Member) *link {
	return &link{table: t, owner: m, near: map[uint64]bool{}, accepted: map[policyID]bool{}}
}

// want makes the next sync ask for a lease under a policy. Once in a tick, that sync leaves at once.
func (l *link) want(policy *owner.Policy, now int64) {
	l.addWanted(policy)
	if !slices.Contains(l.recent, policy) {
		if len(l.recent) == maxWanted {
			l.recent = slices.Delete(l.recent, 0, 1)
		}
		l.recent = append(l.recent, policy)
	}
	usable := l.accepted[idOf(policy)] && now < l.until.Load()
	if !usable && now >= l.wantedAt+l.table.cfg.Tick {
		l.wantedAt = now
		l.table.hurry(l)
	}
}

func (l *link) addWanted(policy *owner.Policy) {
	if len(l.wanted) < maxWanted && !slices.Contains(l.wanted, policy) {
		l.wanted = append(l.wanted, policy)
	}
}

// inUse says that standing credit was spent or missed a moment ago.
func (l *link) inUse(now int64) bool { return now < l.usedAt+keepLeases*l.table.cfg.Lease }

// succeed lets a new link go on from the link to the same owner under the former table.
func (l *link) succeed(old *link, now int64) {
	if old.inUse(now) {
		l.usedAt = old.usedAt
		l.recent = old.recent
		l.resumeBy = now + l.table.cfg.Lease
	}
}

// resume asks for the credit that a change of the table has ended, before a request misses it. Otherwise the first
// request for each owner and limit would wait. The owner accepts only when it has the table and its list is complete.
// So resume asks again in each tick, for the time of one lease at most.
func (l *link) resume(now int64) {
	if now >= l.resumeBy || l.inFlight > 0 {
		return
	}
	for _, policy := range l.recent {
		if !l.accepted[idOf(policy)] {
			l.addWanted(policy)
		}
	}
}

// renewalDue says that the lease is about to end, although the link was in use a moment ago.
func (l *link) renewalDue(now int64) bool {
	cfg, until := &l.table.cfg, l.until.Load()
	ending := now < until && until <= now+cfg.Tick+cfg.Farthest.Wait(cfg.Tick)
	return ending && l.inFlight == 0 && l.inUse(now)
}

func (l *link) closeAll() {
	for a := range l.accounts.All {
		a.close()
	}
	slices.SortFunc(l.closed, byAge)
}

// apply takes in news of the owner's list. It returns false if the node has missed changes before them.
func (l *link) apply(news *lowbalance.Update) bool {
	changes, ok := news.After(l.cursor)
	if !ok || news.End <= l.cursor {
		return ok
	}
	if news.Snapshot {
		l.closeAll()
		l.near, l.restarted = map[uint64]bool{}, news.End
		clear(l.accepted)
	}
	l.cursor = news.End
	for _, c := range changes {
		if !c.Low {
			delete(l.near, c.Hash)
			continue
		}
		l.near[c.Hash] = true
		if a := l.accounts.Get(c.Hash); a != nil {
			a.close()
			a.forgetBalance() // the key may be on the list for a reset
		}
	}
	return true
}

// pruneClosed leaves in l.closed the accounts that have unconfirmed uses.
func (l *link) pruneClosed() {
	l.closed = slices.DeleteFunc(l.closed, func(a *Account) bool {
		a.inClosed = !a.dropped && a.unconfirmed() > 0 && a.isClosed()
		return !a.inClosed
	})
}

// renew takes in the lease of a reply, and the policies that the owner accepts.
func (l *link) renew(f *flight, r *syncReply) {
	if f.sent < l.revokedAt {
		return // a refusal has overtaken this reply
	}
	l.until.Store(max(l.until.Load(), f.sent+l.table.cfg.Lease))
	if r.update.End < l.restarted {
		return // a later message has overtaken this reply, and has ended what it accepts
	}
	if len(l.accepted) >= maxAccepted {
		clear(l.accepted)
	}
	for i, policy := range f.policies {
		if r.accepted[i] {
			l.accepted[idOf(policy)] = true
		} else if policy.Limit == budget.ThrottleTable { // the owner has no room for throttles
			delete(l.accepted, idOf(policy))
		}
	}
}
