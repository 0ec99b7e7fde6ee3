package membership

import (
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
)

// Info is the member table and the lease as one node sees them. Durations are from now.
type Info struct {
	Node        string
	Process     uint64
	K           int           // members of the table
	Coordinator string        // "": none is known
	Table       uint64        // version of the member table; 0: none
	Lease       time.Duration // what is left of this node's lease; 0: it has none
	Farthest    time.Duration // the longest round trip to a member that answers
	Settle      time.Duration
	Grace       time.Duration // negative: for ever
	Partitions  int           // of the ring. Here and in Owned, the partitions that are only for values do not count.
	Owned       int
	Handing     int // partitions that are on their way to another owner
	Members     []MemberInfo
}

// MemberInfo is one member as this node sees it.
type MemberInfo struct {
	Name       string
	Zone       string // by the member table; "": it names none, or is not in the table
	Present    bool
	Lost       bool // gossip no longer sees it, or it is known to have ended
	Left       bool // in good order
	InTable    bool
	Voter      bool          // it votes on the table and on the coordinator
	Leaving    bool          // it hands its keys over
	Leased     bool          // it is in the table, answers, and has not said that its lease is over
	Partitions int           // that it owns by this node's table
	Silent     bool          // has not answered three heartbeats in a row
	HeardAgo   time.Duration // since it last answered. An idle member is asked only in turn.
}

// Info describes the members and the lease. longest is the length of a whole lease.
func (m *Members) Info(now, longest int64) Info {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, table := m.Routes(), entries(m.status.Table)
	owns := map[*Peer]int{}
	for _, p := range r.Owners[:m.cfg.Ring.Partitions] {
		owns[p]++
	}
	i := Info{Node: m.cfg.Node, Process: r.process, K: max(1, len(table)), Grace: r.grace, Settle: m.settle(),
		Partitions: m.cfg.Ring.Partitions, Owned: owns[m.Self], Handing: m.progress.Handing,
		Coordinator: m.status.Coordinator, Lease: time.Duration(max(0, min(m.status.Until-now, longest)))}
	i.Farthest = time.Duration(m.Farthest.Load())
	if table != nil {
		i.Table = m.status.Table.Version
	}
	byName := map[string]MemberInfo{}
	for name := range m.view.Alive {
		byName[name] = MemberInfo{Name: name, Lost: true} // unless it is a peer, it has been proven dead
	}
	for name, p := range r.peers {
		x := MemberInfo{Name: name, Present: true, Partitions: owns[p], Voter: slices.Contains(m.status.Voters, name),
			Leased: i.Lease > 0}
		if j := slices.IndexFunc(table, func(e lease.Entry) bool { return e.Name == name }); j >= 0 {
			x.InTable, x.Leaving = true, table[j].Leaving
			x.Zone = table[j].Zone
		}
		if p != m.Self {
			x.Silent = m.silent(p, now)
			x.Leased = x.InTable && m.Available(p, now)
			x.HeardAgo = time.Duration(max(0, now-p.heardAt.Load()))
		}
		byName[name] = x
	}
	for _, l := range m.view.Lost {
		x := byName[l.Name]
		x.Name = l.Name
		x.Lost = true
		x.Left = l.Left
		byName[l.Name] = x
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		i.Members = append(i.Members, byName[name])
	}
	return i
}
