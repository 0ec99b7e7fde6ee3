package standing

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/near"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/wire"
)

const (
	// maxFlying is how many syncs may be on their way to one owner. Each fills one packet at most.
	maxFlying = 16
	// maxAccepted bounds the policy that a link remembers, and maxWanted those that it is about to ask for.
	maxAccepted = 2048
	maxWanted   = 8
	// keepLeases is for how many leases after its last use a link renews its lease. So a key that a node sees only
	// every few seconds stays local.
	keepLeases = 3
)

// link is what this node keeps for one owner under one member table.
type link struct {
	until    atomic.Int64 // the end of the lease
	hurried  atomic.Bool  // the next sync should not wait for the tick
	accounts index.Index[Account]
	book     *Table
	owner    replica.Member

	// Under the lock of the book.
	near      map[uint64]bool // the owner's list, by hash
	cursor    near.Position   // of that list
	restarted near.Position   // of the last whole list: the owner has accepted no policy before that
	accepted  map[policyID]bool
	wanted    []*owner.Policy
	wantedAt  int64
	revokedAt int64      // when the owner last refused a lease
	usedAt    int64      // when standing credit was last spent or missed
	queue     []*Account // they may have uses that are not on their way
	closed    []*Account // they were closed with unconfirmed uses
	flying    int        // syncs
}

// policyID is what decides how much standing credit a node has.
type policyID struct {
	limit, text string
	overshoot   int64
}

func idOf(t *owner.Policy) policyID { return policyID{t.Limit, t.Text, t.Overshoot} }

func newLink(b *Table, m replica.Member) *link {
	return &link{book: b, owner: m, near: map[uint64]bool{}, accepted: map[policyID]bool{}}
}

// want makes the next sync ask for a lease under some policy. Once in a tick, that sync leaves at once.
func (l *link) want(t *owner.Policy, now int64) {
	if len(l.wanted) < maxWanted && !slices.Contains(l.wanted, t) {
		l.wanted = append(l.wanted, t)
	}
	usable := l.accepted[idOf(t)] && now < l.until.Load()
	if !usable && now >= l.wantedAt+l.book.cfg.Tick {
		l.wantedAt = now
		l.book.hurry(l)
	}
}

// renewalDue says that the lease is about to end, although the link was in use a moment ago.
func (l *link) renewalDue(now int64) bool {
	cfg, until := &l.book.cfg, l.until.Load()
	ending := now < until && until <= now+2*cfg.Tick
	return ending && l.flying == 0 && now < l.usedAt+keepLeases*cfg.Lease
}

func (l *link) closeAll() {
	for a := range l.accounts.All {
		a.close()
	}
	slices.SortFunc(l.closed, byAge)
}

// apply takes in news of the owner's list. It returns false if the node has missed changes before them.
func (l *link) apply(news *near.News) bool {
	changes, ok := news.After(l.cursor)
	if !ok || news.End <= l.cursor {
		return ok
	}
	if news.Whole {
		l.closeAll()
		l.near, l.restarted = map[uint64]bool{}, news.End
		clear(l.accepted)
	}
	l.cursor = news.End
	for _, c := range changes {
		if !c.Near {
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
		a.inClosed = !a.dropped && a.unconfirmed() > 0 && a.used.Load()&closed != 0
		return !a.inClosed
	})
}

// hurry lets the next sync of a link leave without waiting for the tick.
func (b *Table) hurry(l *link) {
	l.hurried.Store(true)
	if !b.hurried.Swap(true) {
		b.cfg.Wake()
	}
}

// Tick sends each owner the uses of its keys. A quiet link sends nothing.
func (b *Table) Tick(now int64) {
	b.sync(now, everyLink)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.routes.Load().links {
		l.pruneClosed()
	}
	b.ticks++
	if b.ticks%sweepTicks == 0 || b.bytes > maxBytes/2 {
		b.sweep(now)
	}
}

// Poll sends the syncs that should not wait for the tick.
func (b *Table) Poll(now int64) {
	if b.hurried.Swap(false) {
		b.sync(now, func(l *link) bool { return l.hurried.Load() })
	}
}

func everyLink(*link) bool { return true }

// sync sends what the chosen links have to say.
func (b *Table) sync(now int64, chosen func(*link) bool) {
	var flights []*flight
	b.mu.Lock()
	b.collect(now)
	routes := b.routes.Load()
	for _, l := range routes.links {
		if !chosen(l) {
			continue
		}
		l.hurried.Store(false)
		for l.flying < maxFlying {
			f := b.pack(routes, l, now)
			if f == nil {
				break
			}
			l.flying++
			flights = append(flights, f)
		}
	}
	b.mu.Unlock()
	for _, f := range flights {
		done := func(reply []byte, _ error) { b.landed(f, reply) }
		if b.cfg.Send(f.link.owner, f.msg.Bytes(), done) != nil {
			b.landed(f, nil)
		}
		writers.Put(f.msg)
	}
}

// pack fills a sync from the queue of a link. It returns nil if the link has nothing to say.
func (b *Table) pack(routes *routes, l *link, now int64) *flight {
	// An ask may have brought the uses to the owner already.
	l.queue = slices.DeleteFunc(l.queue, func(a *Account) bool {
		a.queued = !a.dropped && a.unconfirmed() > 0
		return !a.queued
	})
	if len(l.queue)+len(l.wanted) == 0 && !l.renewalDue(now) {
		return nil
	}
	f := newFlight(routes, l, now)
	for _, t := range l.wanted {
		f.addPolicy(t)
	}
	l.wanted = nil
	packed := 0
	for packed < len(l.queue) && f.addUses(l.queue[packed], b.cfg.MaxMessage()) {
		l.queue[packed].queued = false
		packed++
	}
	l.queue = slices.Delete(l.queue, 0, packed)
	f.more = len(l.queue) > 0
	return f
}

// landed takes in the reply to a sync. reply is empty if none will come.
func (b *Table) landed(f *flight, reply []byte) {
	r, ok := readReply(reply, f)
	b.mu.Lock()
	defer b.mu.Unlock()
	l := f.link
	l.flying--
	if b.routes.Load() != f.routes {
		return // the uses have gone to the owners of the new table
	}
	// The list comes first. Otherwise a confirmation could renew the credit of a key that is near its limit.
	ok = ok && l.apply(&r.News)
	if ok && !r.Leased { // such a reply has no list
		l.until.Store(0)
		l.revokedAt = b.cfg.Now()
	}
	for i, use := range f.uses {
		if !ok || !r.Counts[i].OK {
			use.account.enqueue() // for the next tick
			continue
		}
		a, count := use.account, r.Counts[i]
		a.hear(use.total, a.policy.Rule.Limit()-count.Used, count.ResetAfter, f.sent)
		a.confirm(use.total)
	}
	if !ok || !r.Leased {
		return
	}
	if f.more {
		b.hurry(l)
	}
	l.renew(f, &r)
}

// renew takes in the lease of a reply, and the policy that the owner accepts.
func (l *link) renew(f *flight, r *Reply) {
	if f.sent < l.revokedAt {
		return // a refusal has overtaken this reply
	}
	l.until.Store(max(l.until.Load(), f.sent+l.book.cfg.Lease))
	if r.News.End < l.restarted {
		return // a later message has overtaken this reply, and has ended what it accepts
	}
	if len(l.accepted) >= maxAccepted {
		clear(l.accepted)
	}
	for i, t := range f.policy {
		if r.Accepted[i] {
			l.accepted[idOf(t)] = true
		} else if t.Limit == budget.ThrottleTable { // the owner has no room for throttles
			delete(l.accepted, idOf(t))
		}
	}
}

// Recalled answers a recall of which the kind has been read. from is the name of the owner.
// The answer is a sync with the uses of all keys that have lost their standing credit. It gets no reply.
func (b *Table) Recalled(now int64, from string, in *wire.Reader) (answer []byte) {
	table, news := readRecall(in)
	if in.Err() != nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	routes := b.routes.Load()
	sender := &link{}
	var concerned []*link
	i := slices.IndexFunc(routes.links, func(l *link) bool { return l.owner.Name == from })
	if table != routes.table {
		concerned = routes.links // by its table, the sender may own any key
		b.pauseFor(table, now)
	} else if i >= 0 {
		sender, concerned = routes.links[i], routes.links[i:i+1]
		if !sender.apply(&news) {
			in.Fail(errors.New("standing: a recall leaves out changes"))
			return nil
		}
	}
	f := newFlight(routes, sender, now)
	defer writers.Put(f.msg)
	for _, l := range concerned {
		l.pruneClosed()
		for _, a := range l.closed {
			f.addUses(a, 2*maxBytes)
		}
	}
	return slices.Clone(f.msg.Bytes())
}

// pauseFor ends all standing credit if an owner has a table that this node is about to get.
// The pause ends with that table, or when all leases of this moment are over.
func (b *Table) pauseFor(table replica.TableID, now int64) {
	routes := b.routes.Load()
	if older := table.Cluster == routes.table.Cluster && table.Version < routes.table.Version; older {
		return
	}
	routes.pausedUntil = now + b.cfg.Lease
	for _, l := range routes.links {
		l.closeAll()
	}
}
