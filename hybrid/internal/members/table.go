package members

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/ring"
)

func entries(t *lease.Table) []lease.Entry {
	if t == nil {
		return nil
	}
	return t.Members
}

func has(t *lease.Table, p lease.Peer) bool {
	return slices.ContainsFunc(entries(t), func(e lease.Entry) bool { return e.Peer == p })
}

// adopt gives the partitions to the owners that the present table names.
func (m *Members) adopt(old *lease.Table, now int64) {
	t, oldRing, before := m.status.Table, m.ring, m.ring
	c := replica.Change{Table: replica.TableID{Cluster: t.Cluster, Version: t.Version}, Self: replica.Member(m.self()),
		Founded: len(t.Before) == 0, LeaseEnd: m.leaseEnd.Load()}
	c.Stayed = has(old, m.self()) && has(t, m.self()) && old.Cluster == t.Cluster && old.Version == t.Version-1
	c.Leaving = slices.ContainsFunc(t.Members, func(e lease.Entry) bool { return e.Peer == m.self() && e.Leaving })
	m.ring = m.ringOf(t.Members)
	if !c.Stayed {
		before = m.ringOf(t.Before)
	}
	members, stay, crashed := map[string]replica.Member{}, map[string]string{}, map[string]bool{}
	var all []replica.Member
	for _, e := range t.Members {
		members[e.Name] = replica.Member(e.Peer)
		all = append(all, replica.Member(e.Peer))
	}
	for _, e := range t.Before {
		if has(t, e.Peer) && e.Peer != m.self() {
			stay[e.Name] = e.Name
		}
	}
	for _, e := range entries(old) {
		lapsed := slices.Contains(t.Lapsed, e.Name)
		crashed[e.Name] = !has(t, e.Peer) && (lapsed || !e.Leaving)
		if crashed[e.Name] && !lapsed && (c.Stayed || c.Founded) {
			m.ended = append(m.ended, e.Process)
			if p := m.Running(e.Process); p != nil && c.Stayed {
				p.Dead.Store(true)
			}
		}
	}
	name := func(name string, _ bool) string { return name }
	c.Owner = func(p int) replica.Member { return members[name(m.ring.Owner(p))] }
	c.Backup = func(p int) replica.Member { return members[name(m.ring.Backup(p))] }
	c.Former = func(p int) string { return stay[name(before.Owner(p))] }
	c.Crashed = func(p int) bool { return old != nil && crashed[name(oldRing.Owner(p))] }
	c.BackupCrashed = func(p int) bool { return old != nil && crashed[name(oldRing.Backup(p))] }
	m.soleOwner.Store(slices.Equal(m.ring.Members(), []string{m.cfg.Node}))
	m.cfg.OnTable(now, &c, all)
	m.Store.Adopt(now, c)

	r := *m.Routes()
	r.Since = now
	m.publish(r)
	for _, e := range t.Members {
		m.Peer(e.Name).admitted.Store(true)
		if !c.Stayed || !has(old, e.Peer) {
			m.Peer(e.Name).welcome(now)
		}
	}
	m.cfg.Log.Debug("new member table", "version", t.Version, "members", len(t.Members), "owners", m.ring.Members(),
		"removed_for_silence", t.Lapsed)
	m.cfg.Wake()
}

// ringOf is the ring over the members that do not leave.
func (m *Members) ringOf(members []lease.Entry) *ring.Ring {
	var names []string
	for _, e := range members {
		if !e.Leaving {
			names = append(names, e.Name)
		}
	}
	r, err := ring.New(m.cfg.Ring, names)
	if err != nil {
		m.cfg.Log.Error("the member table gives no ring", "err", err)
		r, _ = ring.New(ring.Config{Partitions: m.cfg.Ring.Partitions}, nil)
	}
	return r
}

// publish makes the routes for the present view and table, starting from the last ones.
func (m *Members) publish(r Routes) {
	known, ended := r.alive, m.ended
	if m.member == nil {
		r.process = m.view.Alive[m.cfg.Node]
	}
	r.grace, r.Sharers, m.ended = cmp.Or(m.view.Grace, m.cfg.Grace), nil, nil
	r.peers, r.alive = map[string]*Peer{m.cfg.Node: m.Self}, map[uint64]*Peer{r.process: m.Self}
	add := func(name string, process uint64) {
		if name == m.cfg.Node {
			return
		}
		p := cmp.Or(r.alive[process], known[process])
		if p == nil {
			p = &Peer{Name: name}
			p.welcome(m.cfg.Now())
		}
		r.peers[name], r.alive[process] = p, p
	}
	for name, process := range m.view.Alive {
		if slices.Contains(ended, process) && !has(m.status.Table, lease.Peer{Name: name, Process: process}) {
			m.ended = append(m.ended, process)
		} else {
			add(name, process)
		}
	}
	for _, e := range entries(m.status.Table) {
		add(e.Name, e.Process)
		r.Sharers = append(r.Sharers, e.Name)
	}
	if !slices.Contains(r.Sharers, m.cfg.Node) {
		r.Sharers = append(r.Sharers, m.cfg.Node)
	}
	r.Owners = make([]*Peer, len(r.Owners))
	for i := 0; i < len(r.Owners) && m.ring != nil; i++ {
		name, _ := m.ring.Owner(i)
		r.Owners[i] = r.peers[name]
	}
	m.routes.Store(&r)
}
