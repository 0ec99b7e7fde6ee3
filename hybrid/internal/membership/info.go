package membership

import (
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
)

// Info is the member table and the lease as one node sees them. Durations are from now.
type Info struct {
	Node           string
	Process        uint64
	K              int           // members of the table
	Leader         string        // "": none is known
	Epoch          uint64        // version of the member table; 0: none
	Lease          time.Duration // what is left of this node's lease; 0: it has none
	Farthest       time.Duration // the longest round trip to a member that answers
	HandoffTimeout time.Duration
	Grace          time.Duration // negative: for ever
	Partitions     int           // of the ring. Here and in Owned, the partitions that are only for values do not count.
	Owned          int
	Handoffs       int // partitions that are on their way to another owner
	Members        []MemberInfo
}

// MemberInfo is one member as this node sees it.
type MemberInfo struct {
	Name         string
	Zone         string // by the member table; "": it names none, or is not in the table
	Present      bool
	Lost         bool // gossip no longer sees it, or it is known to have ended
	Left         bool // in good order
	InView       bool
	Voter        bool          // it votes on the table and on the coordinator
	Leaving      bool          // it hands its keys over
	Leased       bool          // it is in the table, answers, and has not said that its lease is over
	Partitions   int           // that it owns by this node's table
	Unresponsive bool          // has not answered three heartbeats in a row
	SinceContact time.Duration // since it last answered. An idle member is asked only in turn.
}

// Info describes the members and the lease. longest is the length of a whole lease.
func (m *Members) Info(now, longest int64) Info {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, table := m.Routes(), entries(m.status.View)
	owns := map[*Peer]int{}
	for _, p := range r.Owners[:m.cfg.Ring.Partitions] {
		owns[p]++
	}
	i := Info{Node: m.cfg.Node, Process: r.process, K: max(1, len(table)), Grace: r.grace, HandoffTimeout: m.handoffTimeout(),
		Partitions: m.cfg.Ring.Partitions, Owned: owns[m.Self], Handoffs: m.progress.Handoffs,
		Leader: m.status.Leader, Lease: time.Duration(max(0, min(m.status.Until-now, longest)))}
	i.Farthest = time.Duration(m.Farthest.Load())
	if table != nil {
		i.Epoch = m.status.View.Epoch
	}
	byName := map[string]MemberInfo{}
	for name := range m.gossip.Alive {
		byName[name] = MemberInfo{Name: name, Lost: true} // unless it is a peer, it has been proven dead
	}
	for name, p := range r.peers {
		x := MemberInfo{Name: name, Present: true, Partitions: owns[p], Voter: slices.Contains(m.status.Voters, name),
			Leased: i.Lease > 0}
		if j := slices.IndexFunc(table, func(e lease.Entry) bool { return e.Name == name }); j >= 0 {
			x.InView, x.Leaving = true, table[j].Leaving
			x.Zone = table[j].Zone
		}
		if p != m.Self {
			x.Unresponsive = m.unresponsive(p, now)
			x.Leased = x.InView && m.Available(p, now)
			x.SinceContact = time.Duration(max(0, now-p.lastContact.Load()))
		}
		byName[name] = x
	}
	for _, l := range m.gossip.Lost {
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
