package allowance

import (
	"errors"
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/wire"
)

const (
	// maxInFlight is how many syncs may be on their way to one owner. Each fills one packet at most.
	maxInFlight = 16
	// maxAccepted bounds the policies that a link remembers, and maxWanted those that it is about to ask for.
	maxAccepted = 2048
	maxWanted   = 8
	// keepLeases is for how many leases after its last use a link renews its lease. So a key that a node sees only
	// every few seconds stays local.
	keepLeases = 3
)

// hurry lets the next sync of a link leave without waiting for the tick.
func (t *Table) hurry(l *link) {
	l.hurried.Store(true)
	if !t.hurried.Swap(true) {
		t.cfg.Wake()
	}
}

// Tick sends each owner the uses of its keys. A quiet link sends nothing.
func (t *Table) Tick(now int64) {
	t.resume(now)
	t.sync(now, everyLink)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.routes.Load().links {
		l.pruneClosed()
	}
	t.ticks++
	if t.ticks%sweepTicks == 0 || t.bytes > maxBytes/2 {
		t.sweep(now)
	}
}

// resume asks for the standing credit that the last change of the member table has ended.
func (t *Table) resume(now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return
	}
	for _, l := range t.routes.Load().links {
		l.resume(now)
	}
}

// Poll sends the syncs that should not wait for the tick.
func (t *Table) Poll(now int64) {
	if t.hurried.Swap(false) {
		t.sync(now, func(l *link) bool { return l.hurried.Load() })
	}
}

func everyLink(*link) bool { return true }

// sync sends what the chosen links have to say.
func (t *Table) sync(now int64, chosen func(*link) bool) {
	var flights []*flight
	t.mu.Lock()
	t.collect(now)
	routes := t.routes.Load()
	for _, l := range routes.links {
		if !chosen(l) {
			continue
		}
		l.hurried.Store(false)
		for l.inFlight < maxInFlight {
			f := t.pack(routes, l, now)
			if f == nil {
				break
			}
			l.inFlight++
			flights = append(flights, f)
		}
	}
	t.mu.Unlock()
	for _, f := range flights {
		done := func(reply []byte, _ error) { t.finish(f, reply) }
		if err := t.cfg.Send(f.link.owner, f.msg.Bytes(), done); err != nil {
			t.finish(f, nil)
		}
		writers.Put(f.msg)
	}
}

// pack fills a sync from the queue of a link. It returns nil if the link has nothing to say.
func (t *Table) pack(routes *routes, l *link, now int64) *flight {
	// An ask may have brought the uses to the owner already.
	l.queue = slices.DeleteFunc(l.queue, func(a *Account) bool {
		a.queued = !a.dropped && a.unconfirmed() > 0
		return !a.queued
	})
	if len(l.queue)+len(l.wanted) == 0 && !l.renewalDue(now) {
		return nil
	}
	f := newFlight(routes, l, now)
	for _, policy := range l.wanted {
		f.addPolicy(policy)
	}
	l.wanted = nil
	packed := 0
	for _, a := range l.queue {
		if fits := f.addUses(a, t.cfg.MaxMessage()); !fits {
			break
		}
		a.queued = false
		packed++
	}
	l.queue = slices.Delete(l.queue, 0, packed)
	f.more = len(l.queue) > 0
	return f
}

// finish takes in the reply to a sync. reply is empty if none will come.
func (t *Table) finish(f *flight, reply []byte) {
	r, ok := readReply(reply, f)
	t.mu.Lock()
	defer t.mu.Unlock()
	l := f.link
	l.inFlight--
	if t.routes.Load() != f.routes {
		return // the uses have gone to the owners of the new table
	}
	// The list of near keys comes first. Otherwise a confirmation could renew the credit of such a key.
	if ok {
		ok = l.apply(&r.update)
	}
	if ok && !r.leased { // such a reply has no list
		l.until.Store(0)
		l.revokedAt = t.cfg.Now()
	}
	for i, use := range f.uses {
		if !ok || !r.results[i].ok {
			use.account.enqueue() // for the next tick
			continue
		}
		a, count := use.account, r.results[i]
		a.hear(use.total, a.policy.Rule.Limit()-count.used, count.resetAfter, f.sent)
		a.confirm(use.total)
	}
	if !ok || !r.leased {
		return
	}
	if f.more {
		t.hurry(l)
	}
	l.renew(f, &r)
}

// Recalled answers a recall of which the kind has been read. from is the name of the owner.
// The answer is a sync with the uses of all keys that have lost their standing credit. It gets no reply.
func (t *Table) Recalled(now int64, from string, in *wire.Reader) (answer []byte) {
	table, news := readRecall(in)
	if in.Err() != nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	routes := t.routes.Load()
	sender := &link{} // stays empty if the sender has another table, or owns nothing by this one
	var concerned []*link
	i := slices.IndexFunc(routes.links, func(l *link) bool { return l.owner.Name == from })
	if table != routes.table {
		concerned = routes.links // by its table, the sender may own any key
		t.pauseFor(table, now)
	} else if i >= 0 {
		sender = routes.links[i]
		concerned = routes.links[i : i+1]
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
			f.addUses(a, 2*maxBytes) // more room than all accounts need, so none is left out
		}
	}
	return slices.Clone(f.msg.Bytes())
}

// pauseFor ends all standing credit if an owner has a table that this node is about to get.
// The pause ends with that table, or when all leases of this moment are over.
func (t *Table) pauseFor(table replica.ViewID, now int64) {
	routes := t.routes.Load()
	older := table.Cluster == routes.table.Cluster && table.Epoch < routes.table.Epoch
	if older {
		return
	}
	routes.pausedUntil = now + t.cfg.Lease
	for _, l := range routes.links {
		l.closeAll()
	}
}
