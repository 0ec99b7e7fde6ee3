package hybrid

import (
	"slices"
	"time"
)

// Info is the member table and the lease as one node sees them. Durations are from now.
type Info struct {
	Node        string
	Incarnation uint64
	Epoch       uint64
	K           int           // members of the table
	Coordinator string        // "": none is known
	Table       uint64        // version of the member table; 0: none
	Lease       time.Duration // what is left of this node's lease; 0: it has none
	Settle      time.Duration
	Grace       time.Duration // negative: for ever
	Partitions  int
	Owned       int
	Handing     int // hand-offs that are not acknowledged
	Members     []MemberInfo
}

// MemberInfo is one member as this node sees it.
type MemberInfo struct {
	Name        string
	Present     bool
	Lost        bool // gossip no longer sees it, or it is known to have ended
	Left        bool // in good order
	InTable     bool
	Voter       bool          // it votes on the table and on the coordinator
	Leaving     bool          // it hands its keys over
	Leased      bool          // it is in the table, answers, and has not said that its lease is over
	Partitions  int           // that it owns by this node's table
	Silent      bool          // has not answered for three ticks
	HeardAgo    time.Duration // since it last answered
	Incarnation uint64
}

// Specs lists the definitions of all limits.
func (e *Engine) Specs() []Spec {
	var s []Spec
	e.limits.Range(func(_ string, l *Limit) bool {
		if !l.learned.Load() {
			s = append(s, l.Spec())
		}
		return true
	})
	return s
}

// Info describes the members and the lease now.
func (e *Engine) Info() Info {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.now()
	i := Info{Node: e.cfg.Node, Incarnation: e.inc, Epoch: e.ownEpoch, K: max(1, e.k), Grace: e.grace(),
		Settle: time.Duration(e.settle()), Partitions: len(e.parts), Handing: len(e.handing),
		Coordinator: e.status.Coordinator, Table: idOf(e.status.Table).version,
		Lease: time.Duration(max(0, min(e.status.Until-now, e.ttl)))}
	if e.alone() {
		i.Owned = len(e.parts)
		return i
	}
	owns := map[*peer]int{}
	for _, p := range e.owner {
		owns[p]++
	}
	for _, p := range e.peers {
		if p.present {
			i.Members = append(i.Members, e.memberInfo(p, owns[p], now))
		} else if e.view.Alive[p.name] != 0 {
			i.Members = append(i.Members, MemberInfo{Name: p.name, Lost: true})
		}
	}
	for _, l := range e.view.Lost {
		if j := slices.IndexFunc(i.Members, func(m MemberInfo) bool { return m.Name == l.Name }); j >= 0 {
			i.Members[j].Lost, i.Members[j].Left = true, l.Left
		} else {
			i.Members = append(i.Members, MemberInfo{Name: l.Name, Lost: true, Left: l.Left})
		}
	}
	i.Owned = owns[e.self]
	return i
}

func (e *Engine) memberInfo(p *peer, partitions int, now int64) MemberInfo {
	m := MemberInfo{Name: p.name, Present: true, Incarnation: p.inc, Partitions: partitions, InTable: p.member != 0,
		Voter: slices.Contains(e.status.Voters, p.name), Leased: e.leased(now)}
	m.Leaving = m.InTable && !e.ring.Has(p.name)
	if p != e.self {
		m.Silent, m.Leased = e.silent(p, now), m.InTable && !e.unavailable(p, now)
		m.HeardAgo = time.Duration(now - p.heardAt)
	}
	return m
}
