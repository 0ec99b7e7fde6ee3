package hybrid

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/ring"
)

// The ring over the member table names the owner of each partition. This file takes in new tables and leases.

// tableID names one version of a cluster's member table.
type tableID struct{ cluster, version uint64 }

func idOf(t *lease.Table) tableID {
	if t == nil {
		return tableID{}
	}
	return tableID{t.Cluster, t.Version}
}

func has(t *lease.Table, p lease.Peer) bool {
	return slices.ContainsFunc(t.Members, func(m lease.Entry) bool { return m.Peer == p })
}

// listed says that this process is a member of a table.
func (e *Engine) listed(t *lease.Table) bool {
	return t != nil && has(t, lease.Peer{Name: e.cfg.Node, Process: e.process})
}

// memberNames lists the members of the present table.
func (e *Engine) memberNames() (names []string) {
	for i := range e.k {
		names = append(names, e.status.Table.Members[i].Name)
	}
	return names
}

// leased says that this node may decide for its partitions.
func (e *Engine) leased(now int64) bool { return now < e.status.Until || e.off&ruleLease != 0 }

// withoutLease is for how long this node has had no lease, in ns. It is 0 before the node is ready.
func (e *Engine) withoutLease(now int64) int64 {
	if !e.started || e.leased(now) {
		return 0
	}
	return max(0, now-e.leaseEnd)
}

// follow takes in the newest status. A lease holds for one table only, so both change together.
func (e *Engine) follow(now int64) {
	s, old := e.membership.status.Load(), e.status
	if s == old {
		return
	}
	e.status = s
	if s.Coordinator != old.Coordinator && s.Coordinator != "" {
		e.log.Info("the cluster has a new coordinator", "coordinator", s.Coordinator)
	}
	if s.Table != old.Table {
		e.adopt(old.Table, now)
	}
	if now < s.Until { // after adopt, which needs the end of the last lease
		e.leaseEnd = s.Until
	} else {
		e.leaseEnd = min(e.leaseEnd, now)
	}
	news := s.Table != old.Table || now >= old.Until && now < s.Until
	if news || s.Adopted != old.Adopted || s.Calm != old.Calm {
		e.endWaits(now)
	}
	if news {
		e.sayHeld(now)
		for _, p := range e.peers {
			if p.present && p != e.self {
				e.reportHeld(p, now)
			}
		}
		e.acknowledge(now)
	}
}

// logLease reports a lease that stays away for more than a moment, and its return.
func (e *Engine) logLease(now int64) {
	lost := e.withoutLease(now) > e.tick && !e.leaving
	if lost && !e.leaseLost {
		e.log.Warn("this node has no lease, because no coordinator answers; the fallback decides for its keys")
	} else if e.leaseLost && e.leased(now) {
		e.log.Info("this node has a lease again")
	}
	e.leaseLost = lost
}

// acknowledge tells the coordinator which table the engine uses, and whether keys are still on their way from here.
func (e *Engine) acknowledge(now int64) {
	t := e.status.Table
	moving := slices.ContainsFunc(e.handing, func(h *handing) bool { return now < h.since+e.settle() })
	if t != nil && (t != e.acked || moving != e.ackedMoving) {
		e.acked, e.ackedMoving = t, moving
		e.withMember(func(m *lease.Member, now int64) { m.Ack(now, t, moving) })
	}
}

// change is the step from this node's last table to the present one.
type change struct {
	stayed  bool            // this node was a member all the time, so what it knows of its keys is up to date
	founded bool            // the table is the first of its cluster
	before  *ring.Ring      // of the cluster's last version
	stays   map[string]bool // members of that version that are still members
	crashed map[string]bool // members of this node's last table that went without a hand-off
}

// adopt moves partitions, backups and accounts to the owners that the present table names.
func (e *Engine) adopt(old *lease.Table, now int64) {
	t, oldRing := e.status.Table, e.ring
	e.solo, e.tableAt = false, now
	e.dissolve(nil, now)
	c := e.changeFrom(old, now)
	e.ring, e.k = e.ringOf(t.Members), len(t.Members)
	e.markPresent(now)
	e.log.Info("new member table", "version", t.Version, "members", e.k, "owners", e.ring.Members(),
		"removed_for_silence", t.Lapsed)
	var gained, lost []int
	for i, p := range e.parts {
		name, _ := e.ring.Owner(i)
		e.owner[i] = e.peer(name)
		p.former = "" // there is a new table only when all members have the last one
		if p.owned && !c.stayed {
			e.outdate(p, c.founded, now)
		}
		if mine := e.owner[i] == e.self && e.listed(t); mine && (!p.owned || !c.stayed) {
			gained = append(gained, i)
		} else if p.owned && !mine {
			lost = append(lost, i)
		}
	}
	e.letGo(lost, now)
	e.takeOver(gained, c, now)
	e.takeBack(c, now)
	e.restore(c, oldRing, now)
	e.passOn(now)
	e.tickKept(now)
	e.tickHandOff(now)
	e.rebind(now)
	if e.leaving { // its returns may have reached a former owner too late
		e.reportActive(now)
	}
}

// changeFrom compares the present table with this node's last one, and notes at each peer whether it is a member.
func (e *Engine) changeFrom(old *lease.Table, now int64) change {
	t := e.status.Table
	c := change{founded: len(t.Before) == 0, before: e.ring, stays: map[string]bool{}, crashed: map[string]bool{}}
	c.stayed = e.listed(old) && e.listed(t) && idOf(old) == tableID{t.Cluster, t.Version - 1}
	if !c.stayed {
		c.before = e.ringOf(t.Before)
	}
	for _, m := range t.Before {
		c.stays[m.Name] = has(t, m.Peer)
	}
	if old != nil {
		for _, m := range old.Members {
			if p := e.peer(m.Name); !has(t, m.Peer) {
				lapsed := slices.Contains(t.Lapsed, m.Name)
				p.member, c.crashed[m.Name] = 0, lapsed || !m.Leaving
				if !lapsed && !m.Leaving && (c.stayed || c.founded) {
					p.ended = m.Process
				}
			}
		}
	}
	for _, m := range t.Members {
		if p := e.peer(m.Name); p.member != m.Process || !c.stayed {
			p.member, p.ended, p.unleased, p.heardAt = m.Process, 0, false, now // it has three ticks to answer
			p.listedAt = now
		}
	}
	return c
}

// ringOf is the ring over the members that do not leave.
func (e *Engine) ringOf(members []lease.Entry) *ring.Ring {
	var names []string
	for _, m := range members {
		if !m.Leaving {
			names = append(names, m.Name)
		}
	}
	r, err := ring.New(e.cfg.Ring, names)
	if err != nil {
		e.log.Error("the member table gives no ring", "err", err)
		r, _ = ring.New(ring.Config{Partitions: len(e.parts)}, nil)
	}
	return r
}

// rebind moves accounts to the present owners of their keys. Requests that wait ask the new owner at once.
// Credit of a former owner must end here, because a take on credit does not look at the ring.
func (e *Engine) rebind(now int64) {
	e.owners.Add(1)
	for _, a := range slices.Concat(e.asks, e.active) {
		gen := a.gen
		if e.bind(a); a.gen != gen && a.ask != nil {
			a.ask.tries = 0
			e.sendAsk(a, now)
		}
	}
}

// Ready is closed when the node is in the member table, has a lease and has got its keys.
func (e *Engine) Ready() <-chan struct{} { return e.ready }

// Leave returns the credit that this node holds, and asks the coordinator to give its partitions to others.
// The node goes on deciding. Close it when Left says so.
func (e *Engine) Leave(now int64) {
	e.mu.Lock()
	defer e.unlock()
	if e.self == nil || e.leaving {
		return
	}
	e.leaving = true
	for _, a := range e.active {
		a.r += a.drain()
	}
	e.reportActive(now)
	e.withMember((*lease.Member).Leave)
}

// Left says that the node has handed over its keys and its vote after Leave, or that nobody can take them.
// New takes then end with ErrClosed. Those under way get their answers first, because their owners charge them.
func (e *Engine) Left() bool {
	e.mu.Lock()
	defer e.unlock()
	now := e.now()
	if e.follow(now); e.leftAt == 0 && (e.self == nil || e.status.Left && !e.ackedMoving) {
		e.leftAt = now
	}
	return e.leftAt != 0 && (len(e.asks) == 0 || now-e.leftAt > int64(e.cfg.AskTimeout))
}

func (e *Engine) settle() int64 { return int64(max(e.view.Settle, e.cfg.Settle)) }

func (e *Engine) grace() time.Duration {
	if e.view.Grace != 0 {
		return e.view.Grace
	}
	return e.cfg.Grace
}
