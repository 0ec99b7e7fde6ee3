package hybrid

import (
	"slices"
	"strings"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/ring"
)

// standby is what an heir keeps of a partition: the ledgers that are not full.
type standby struct {
	owner    string
	process  uint64
	whole    bool  // the owner has sent every record at least once
	neededAt int64 // own clock: when this node was last the heir, or could not know that it is not
	bytes    int64 // of the records
	records  map[standbyKey]*record
}

type standbyKey struct {
	limit, key string
}

type record struct {
	seq uint64
	at  int64 // own clock of its arrival
	c   copyOf
}

// sentStandby is records that the heir has not confirmed.
type sentStandby struct {
	seq  uint64
	to   *peer
	at   int64
	what []standbyItem
}
type standbyItem struct {
	p    *partition
	x    *ledger
	full bool // it was said that nothing need be kept
}

// heirHas is what the heir keeps of a ledger.
type heirHas uint8

const (
	heirHasNothing heirHas = iota
	heirHasRecord          // one that says that it is not full
	heirToldFull           // that record, until it confirms that there is none to keep
)

// heirKeeps says that the heir has a record of a ledger, which nobody would tell it to forget once the ledger is forgotten here. If the ledger
// is full, it is told so.
func (e *Engine) heirKeeps(p *partition, x *ledger) bool {
	if x.heirHas == heirHasNothing || p.heir == nil || p.heir.inc == 0 || !p.heir.present {
		return false
	}
	if x.heirHas == heirHasRecord {
		e.changed(p, x)
	}
	return true
}

// changed notes that the heir's record of a ledger is out of date.
func (e *Engine) changed(p *partition, x *ledger) {
	if !x.heirDue && !x.isPermits() { // holders tell a new owner themselves
		x.heirDue = true
		p.heirDue = append(p.heirDue, x)
	}
}

// tickStandby sends every heir the ledgers that changed; a new heir is sent all that are not full.
func (e *Engine) tickStandby(now int64) {
	e.tickRemoved(now)
	e.standbyLost(now)
	for _, q := range e.peers {
		q.standbySent = 0
	}
	e.heirTurn = (e.heirTurn + 1) % len(e.parts)
	for i := range e.parts {
		p := e.parts[(e.heirTurn+i)%len(e.parts)]
		if !p.owned || p.waiting {
			if s := e.standby[p.id]; s != nil && (p.owned || e.isHeir(e.ring, p.id) || !e.leased(now)) {
				s.neededAt = now
			} else if s != nil && now > s.neededAt+max(e.settle(), 20*e.tick) { // the next heir has them by now
				e.dropStandby(p.id)
			}
			continue
		}
		e.dropStandby(p.id)
		heir := e.heirOf(p)
		if heir != p.heir || heir != nil && !sameEngine(heir.inc, p.heirInc) {
			p.newHeir(heir)
			for _, x := range p.ledgers {
				e.changed(p, x)
			}
		}
		if heir == nil || heir.inc == 0 || !heir.present {
			for _, x := range p.heirDue {
				x.heirDue = false
			}
			p.heirDue = p.heirDue[:0]
			continue
		}
		if len(p.heirDue) > 0 && heir.standbySent < standbyPerTick {
			e.sendStandby(p, heir, now)
		}
	}
	for _, q := range e.peers {
		e.flushStandby(q, now)
	}
	e.sweepCopies(now)
}

// moreStandby goes on where the tick had to stop, because the heir has confirmed packets.
// So the backup is whole as soon as the heir can take it. Until then a crash loses keys.
func (e *Engine) moreStandby(heir *peer, now int64) {
	if heir.standbySent < standbyPerTick {
		return
	}
	heir.standbySent = 0
	for _, s := range e.unconfirmed {
		if s.to == heir && heir.standbySent < standbyPerTick {
			heir.standbySent++
		}
	}
	for i := 0; i < len(e.parts) && heir.standbySent < standbyPerTick; i++ {
		if p := e.parts[(e.heirTurn+i)%len(e.parts)]; p.heir == heir && !p.waiting {
			e.sendStandby(p, heir, now)
		}
	}
	e.flushStandby(heir, now)
}

func (e *Engine) heirOf(p *partition) *peer {
	if name, ok := e.ring.Heir(p.id); ok {
		return e.peer(name)
	}
	return nil
}

// maxState is how much of a record the state of a meter may take, so that it fits in a packet: a long log is told coarsely.
// minState is the least that it may take, however long the key is.
const (
	maxState = 512
	minState = 100
)

// standbyPerTick is how many packets of records a tick sends to an heir. A new heir is sent all that there is, which may be a million keys: not at
// once, or neither the lock nor the heir's socket has room for anything else.
const standbyPerTick = 128

func (e *Engine) sendStandby(p *partition, heir *peer, now int64) {
	done := 0
	for _, x := range p.heirDue {
		if heir.standbySent >= standbyPerTick {
			break
		}
		done++
		if x.heirDue = false; x.limit.gone.Load() {
			continue
		}
		c := e.copyOf(p, x, now)
		if room := max(minState, min(maxState, e.cfg.MaxMessage-200-len(c.limit)-len(c.plan)-len(c.key))); len(c.state) > room {
			c.state = bucket.Coarse(x.m, room/18).State(nil)
		}
		size := 72 + len(c.limit) + len(c.plan) + len(c.key) + len(c.state)
		for _, y := range x.handedEntries(now, 0) {
			if more := 58 + len(y.lender); size+more < e.cfg.MaxMessage-120 {
				c.entries, size = append(c.entries, y), size+more
			}
		}
		if heir.standbyRoom < size+16 {
			e.flushStandby(heir, now)
		}
		heir.standbyRoom -= size
		heir.copies = append(heir.copies, c)
		heir.items = append(heir.items, standbyItem{p, x, c.full})
		switch {
		case !c.full:
			x.heirHas = heirHasRecord
		case x.heirHas == heirHasRecord:
			x.heirHas = heirToldFull
		}
	}
	if p.heirDue = slices.Delete(p.heirDue, 0, done); len(p.heirDue) == 0 && cap(p.heirDue) > 1<<10 {
		p.heirDue = nil // all of a new heir's: what changes in a tick is less
	}
}

func (e *Engine) flushStandby(to *peer, now int64) {
	if len(to.copies) > 0 {
		e.standbySeq++
		to.standbySent++
		e.unconfirmed = append(e.unconfirmed, &sentStandby{e.standbySeq, to, now, to.items})
		e.send(to, &message{seq: e.standbySeq, standby: to.copies}, now, false)
	}
	to.copies, to.items, to.standbyRoom = nil, nil, e.cfg.MaxMessage-100
}

// standbyLost sends again what was not confirmed for three ticks.
func (e *Engine) standbyLost(now int64) {
	e.unconfirmed = slices.DeleteFunc(e.unconfirmed, func(s *sentStandby) bool {
		if now-s.at < 3*e.tick {
			return false
		}
		e.endStandby(s, true)
		return true
	})
}

func (e *Engine) endStandby(s *sentStandby, lost bool) {
	for _, it := range s.what {
		switch {
		case !it.p.has(it.x) || it.p.heir != s.to:
		case lost:
			e.changed(it.p, it.x)
		default:
			it.p.notMissing(it.x)
			if it.full && it.x.heirHas == heirToldFull {
				it.x.heirHas = heirHasNothing
			}
		}
	}
}

// newHeir begins anew with another heir, or with another process of the same name: it has none of the records.
func (p *partition) newHeir(heir *peer) {
	p.heir, p.heirInc, p.missing = heir, 0, 0
	if heir != nil {
		p.heirInc = heir.inc
	}
	for _, x := range p.ledgers {
		if x.heirHas = heirHasNothing; x.isPermits() {
			continue
		}
		x.heirMissing = true
		p.missing++
	}
}

// notMissing is for a ledger that its heir has confirmed, or that is forgotten here.
func (p *partition) notMissing(x *ledger) {
	if x.heirMissing {
		x.heirMissing = false
		p.missing--
	}
}

// has says that a ledger belongs to the partition as it is now: partitions go and come back.
func (p *partition) has(x *ledger) bool {
	return p.owned && p.ledgers[ledgerKey{x.limit.root, x.key}] == x
}

// wholeFor is the partitions of which a member, as heir, has confirmed every record at least once. What
// changed since its last confirmation is what a crash may let through again.
func (e *Engine) wholeFor(to *peer) bits {
	var b bits
	for i, p := range e.parts {
		if p.open() && p.heir == to && sameEngine(p.heirInc, to.inc) && p.missing == 0 {
			if b == nil {
				b = newBits(len(e.parts))
			}
			b.set(i)
		}
	}
	return b
}

func (e *Engine) heirReborn(p *peer) {
	e.unconfirmed = slices.DeleteFunc(e.unconfirmed, func(s *sentStandby) bool {
		if s.to != p {
			return false
		}
		e.endStandby(s, false)
		return true
	})
}

// receiveStandby takes in an owner's records, and the confirmations of a heir. The newest record of an incarnation wins;
// records for what this node owns are ignored.
func (e *Engine) receiveStandby(from *peer, m *message, now int64) {
	if len(m.acks) > 0 {
		e.unconfirmed = slices.DeleteFunc(e.unconfirmed, func(s *sentStandby) bool {
			if s.to != from || !slices.Contains(m.acks, s.seq) {
				return false
			}
			e.endStandby(s, false)
			return true
		})
		e.moreStandby(from, now)
	}
	e.handedOver(m.handed, now)
	taken := m.seq != 0
	for i := range m.standby {
		if s := e.standbyOf(m.standby[i].part, from, now); s != nil {
			e.putRecord(s, m.seq, &m.standby[i], now)
		} else {
			taken = false // the sender may have a newer table, so it must send the records again
		}
	}
	if taken {
		if from.acks = append(from.acks, m.seq); len(from.acks) >= 64 {
			e.send(from, &message{acks: from.acks}, now, false)
			from.acks = from.acks[:0]
		}
	}
	for i := range 8 * len(m.whole) {
		if !m.whole.has(i) {
			continue
		}
		if s := e.standbyOf(i, from, now); s != nil {
			s.whole = true
		}
	}
}

// isHeir says that a ring names this node as the heir of a partition.
func (e *Engine) isHeir(r *ring.Ring, part int) bool {
	name, ok := r.Heir(part)
	return ok && name == e.cfg.Node
}

// standbyOf finds or makes the place for an owner's records. Nil: that peer does not own the partition.
// Records of a former owner stay until the present one replaces them, because it may die before it has sent all.
func (e *Engine) standbyOf(part int, owner *peer, now int64) *standby {
	if part >= len(e.parts) || e.owner[part] != owner {
		return nil
	}
	s := e.standby[part]
	if s == nil {
		s = &standby{records: map[standbyKey]*record{}, neededAt: now}
		e.standby[part] = s
	}
	if s.owner != owner.name || s.process != owner.member {
		s.owner, s.process = owner.name, owner.member
		for _, r := range s.records {
			r.seq = 0
		}
	}
	return s
}

// keepHanded keeps what this node hands over, if it is the new owner's heir. That owner may die before its first tick.
func (e *Engine) keepHanded(part int, copies []copyOf, whole bool, now int64) {
	if e.dropStandby(part); !e.isHeir(e.ring, part) {
		return
	}
	s := e.standbyOf(part, e.owner[part], now)
	s.whole = whole
	for i := range copies {
		e.putRecord(s, 0, &copies[i], now)
	}
}

func (e *Engine) putRecord(s *standby, seq uint64, c *copyOf, now int64) {
	k := standbyKey{c.limit, c.key}
	r := s.records[k]
	if r != nil && r.seq > seq {
		return
	}
	size := int64(0)
	if r != nil {
		size = k.size(r)
	}
	if c.full {
		delete(s.records, k)
		s.count(e, -size)
		return
	}
	if r == nil {
		k = standbyKey{strings.Clone(c.limit), strings.Clone(c.key)}
		if l, ok := e.limits.Load(c.limit); ok {
			k.limit = l.def.Load().Name
		}
		r = &record{c: copyOf{limit: k.limit, key: k.key}}
		s.records[k] = r
	}
	r.take(c)
	r.seq, r.at = seq, now
	s.count(e, k.size(r)-size)
}

// take copies what a message says anew of the key.
func (r *record) take(c *copyOf) {
	old := r.c
	r.c = *c
	r.c.limit, r.c.plan, r.c.key, r.c.entries = old.limit, old.plan, old.key, nil
	if old.plan != c.plan {
		r.c.plan = strings.Clone(c.plan)
	}
	for _, y := range c.entries {
		y.lender = strings.Clone(y.lender)
		r.c.entries = append(r.c.entries, y)
	}
	r.c.state = append(old.state[:0], c.state...)
}

// copiesOf returns the records that an heir keeps of a partition, sorted so that runs can be replayed.
func (e *Engine) copiesOf(s *standby, now int64) []copyOf {
	copies := make([]copyOf, 0, len(s.records))
	for _, r := range s.records {
		c := r.c
		e.age(&c, r.at, now)
		copies = append(copies, c)
	}
	sortCopies(copies)
	return copies
}

// age brings a copy from the moment that it describes to now. Credit that cannot come back counts as spent then.
func (e *Engine) age(c *copyOf, at, now int64) {
	l, ok := e.limits.Load(c.limit)
	if !ok {
		return
	}
	l, c.busy = l.copied(c), c.busy+max(0, now-at)
	if now-at > 4*e.ttl {
		c.out = 0
	}
	c.entries = slices.DeleteFunc(slices.Clone(c.entries), func(y handedEntry) bool {
		p := e.byName[y.lender]
		if p == nil || !p.present {
			c.out = max(0, c.out-float64(max(0, y.g-y.c-y.r)))
		}
		return p == nil || !p.present
	})
	if l.alg == nil {
		grown := c.bal + float64(max(0, now-at))*l.perNs
		if c.bal = min(max(c.bal, c.cap-c.out), grown); c.bal < grown {
			c.busy = 0
		}
		c.spent = min(c.spent, c.cap-c.bal)
	} else if m := l.alg.New(); m.Load(c.state, e.wall(at)) == nil {
		m.Advance(e.wall(at), 1, c.out)
		m.Advance(e.wall(now), 1, c.out)
		c.state, c.bal, c.spent = m.State(nil), bound(m.Free()), min(c.spent, bucket.Taken(m)+c.out)
	}
}

func sortCopies(copies []copyOf) {
	slices.SortFunc(copies, func(a, b copyOf) int {
		if a.limit != b.limit {
			return strings.Compare(a.limit, b.limit)
		}
		return strings.Compare(a.key, b.key)
	})
}

// restore gives the standby records of crashed owners to the next owners. old is the ring of this node's last table.
func (e *Engine) restore(c change, old *ring.Ring, now int64) {
	var out handOffs
	for i := range e.parts {
		s := e.standby[i]
		if s == nil {
			continue
		}
		owner, _ := old.Owner(i)
		if !c.crashed[s.owner] && !c.crashed[owner] {
			if !c.stayed && !c.founded {
				e.dropStandby(i) // the owner had another heir meanwhile
			}
			continue
		}
		var t tenure
		if !s.whole {
			t.lostFor = 1
		}
		newest := s.whole && c.stayed && s.owner == owner && e.isHeir(old, i)
		copies := e.copiesOf(s, now)
		out.add(e, handOff{restore: true, outdated: !newest, at: now}, i, copies, t)
		e.keepHanded(i, copies, s.whole, now)
	}
	e.sendHandOffs(out, now)
}
