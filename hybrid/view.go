package hybrid

import (
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
)

// View is what gossip knows: which processes there are. The member table says which of them own keys.
type View struct {
	Alive   map[string]uint64 // for each name the number of its process, not 0; includes this node
	Lost    []Lost
	Reached bool          // most seeds have answered or refused, so this node may found a cluster
	Settle  time.Duration // the longest of all nodes; 0: as configured
	Grace   time.Duration // the same
}

// Lost is a node that gossip no longer sees alive.
type Lost struct {
	Name string
	Left bool // in good order
}

// peer is another node, or this node itself.
type peer struct {
	name     string
	member   uint64 // its process in the member table; 0: none
	ended    uint64 // a process that was removed from the table as dead; gossip may still show it
	present  bool   // a member, or a living process that may become one
	unleased bool   // it has said that it has no lease
	listedAt int64  // own clock: when it came into the table

	inc      uint64 // its incarnation, 0 while unknown
	retired  []uint64
	stamp    stamp // the newest heard of it
	stampAt  int64 // own clock: when that arrived
	echoed   int64 // the newest own time it has echoed
	heardAt  int64 // when it last echoed something new: proof that both directions work
	probedAt int64

	reports    []report
	due        []grant    // news for the next tick
	awaitsHeld bool       // it waits to hear that all permits of this node are reported
	flights    flights    // asks on their way to it
	asking     []*account // whose asks, or news, wait for one of those to be answered
	backlog    backlog

	acks        []uint64 // standby messages to confirm
	copies      []copyOf // standby records to send
	items       []standbyItem
	standbyRoom int
	standbySent int // packets of them in this tick
}

// ownTime is the latest moment of the own clock at which the peer can have made a stamp.
// A stream may hang for seconds in a cut, so the time of arrival says little.
func (p *peer) ownTime(s stamp, now int64) int64 {
	if s.inc == 0 || s.inc != p.stamp.inc {
		return now
	}
	return min(now, p.stampAt+s.at-p.stamp.at)
}

func (e *Engine) peer(name string) *peer {
	if p := e.byName[name]; p != nil {
		return p
	}
	p := &peer{name: name}
	e.byName[name] = p
	i, _ := slices.BinarySearchFunc(e.peers, name, func(p *peer, n string) int { return strings.Compare(p.name, n) })
	e.peers = slices.Insert(e.peers, i, p)
	return p
}

// ownerOf is the member that owns a partition by this node's table, nil if there is no table yet.
func (e *Engine) ownerOf(part int) *peer { return e.owner[part] }

// SetView takes in what gossip knows. The engine keeps v. Call it from one goroutine at a time.
func (e *Engine) SetView(now int64, v View) {
	e.mu.Lock()
	if e.self == nil {
		e.self, e.process = e.peer(e.cfg.Node), v.Alive[e.cfg.Node]
		e.self.inc = e.inc
		e.newMember(e.process, now)
	}
	for _, h := range e.handing {
		if name := h.to.name; v.Alive[name] == h.process && e.view.Alive[name] != h.process {
			h.next = now // the table was faster than gossip, so the last attempt had no address
		}
	}
	e.view = v
	e.tickHandOff(now)
	e.unlock()
	if len(v.Alive) > 1 {
		e.endSolo(now)
	}
	e.mu.Lock()
	defer e.unlock()
	lv := lease.View{Reached: v.Reached, Grace: e.grace()}
	for name := range v.Alive {
		e.peer(name)
	}
	for _, p := range e.peers {
		if process := v.Alive[p.name]; process != 0 && p != e.self {
			lv.Peers = append(lv.Peers, lease.Peer{Name: p.name, Process: process})
		}
	}
	e.markPresent(now)
	e.forgetPeers(now)
	e.withMember(func(m *lease.Member, now int64) { m.SetView(now, lv) })
}

// markPresent notes who is there. A node that is out of the table but not dead stays present while gossip shows it,
// because it may still hold permits.
func (e *Engine) markPresent(now int64) {
	gone := false
	for _, p := range e.peers {
		was, process := p.present, e.view.Alive[p.name]
		p.present = p == e.self || p.member != 0 || process != 0 && process != p.ended
		if gone = gone || was && !p.present; p.present && !was {
			p.heardAt = now
		}
	}
	if gone {
		e.membersGone(now)
	}
}

// forgetPeers drops what is kept of nodes that nobody speaks of any more.
func (e *Engine) forgetPeers(now int64) {
	if len(e.peers) < 2*len(e.view.Alive)+len(e.view.Lost)+16 {
		return
	}
	e.peers = slices.DeleteFunc(e.peers, func(p *peer) bool {
		drop := !p.present && p.heardAt < now-int64(time.Hour)
		if drop {
			delete(e.byName, p.name)
		}
		return drop
	})
}

// silent says that a peer has not answered for three ticks.
func (e *Engine) silent(p *peer, now int64) bool { return p != e.self && now-p.heardAt >= 3*e.tick }

// unavailable says that it is of no use to wait for an owner: there is none, it is silent, or it has no lease.
func (e *Engine) unavailable(owner *peer, now int64) bool {
	if owner != nil && owner == e.self {
		return e.withoutLease(now) > 3*e.tick && now-e.stalledAt > e.tick // after a pause a lease may come at once
	}
	return owner == nil || owner.unleased || e.silent(owner, now)
}
