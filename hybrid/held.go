package hybrid

import (
	"slices"

	"github.com/jatah-io/jatah/bucket"
)

// Permits in the protocol: a permit that is taken is consumption, one that is released a refund, so that a lender holds C - U. Of a
// lender that may still use its credit all that was granted and not given back counts as held: G - R - U. That is also
// what it holds at most when it is silent. It ends when the lender is gone, or has not been heard for as long as a permit can live.
//
// A generation begins with C = what is held. A ledger of permits is not handed over, nor kept by the heir: the new owner
// learns from the holders what is held, and grants nothing before every node has said that all its permits are
// reported.

// permits says that the limit counts what is held at once.
func (s *Spec) permits() bool { return s.Rule != nil && s.Rule.Algorithm == "concurrency" }

// holds is how many permits this node holds of the key, as the counters say.
func (a *account) holds() int64 { return a.counters().c - a.u }

// carriesPermits says that the owner must know something of the account: permits that are held, or credit for them.
func (a *account) carriesPermits() bool {
	return a.limit.spec.permits() && !a.limit.gone.Load() && (a.left() != 0 || a.holds() > 0)
}

// unconfirmed says that the owner may not know yet, in its present epoch, what the account holds.
func (a *account) unconfirmed() bool {
	return a.carriesPermits() && (a.left() < 0 || a.owner != nil && a.confirmed < a.owner.stamp.epoch)
}

// unconfirmedParts are the partitions whose owners do not know yet of all permits that this node holds.
func (e *Engine) unconfirmedParts() (b bits) {
	if e.permitLimits == 0 {
		return nil
	}
	for _, a := range e.active {
		if a.owner != e.self && a.unconfirmed() {
			if b == nil {
				b = newBits(len(e.parts))
			}
			b.set(a.part)
		}
	}
	return b
}

// reportedTo returns the partitions in which a peer knows of all permits that this node holds.
func (e *Engine) reportedTo(p *peer, unconfirmed bits) bits {
	b := newBits(len(e.parts))
	for i, owner := range e.owner {
		if (owner == p || owner == nil) && !unconfirmed.has(i) {
			b.set(i)
		}
	}
	return b
}

// reportHeld tells a peer that may have new partitions which permits this node holds, without waiting for the tick.
func (e *Engine) reportHeld(p *peer, now int64) {
	for i := 0; i < len(e.active) && e.permitLimits > 0; i++ {
		if a := e.active[i]; a.owner == p && a.unconfirmed() {
			p.reports = append(p.reports, a.report(now))
		}
	}
	e.sayReported(p, now)
}

func (e *Engine) sayReported(p *peer, now int64) {
	unconfirmed := e.unconfirmedParts()
	p.awaitsHeld = unconfirmed != nil
	m := &message{reported: e.reportedTo(p, unconfirmed)}
	e.pack(p, m, e.cfg.MaxMessage-100-len(m.reported), now)
}

// renewHeld is renew for permits: credit is given up, what is held goes along.
func (a *account) renewHeld(left int64) (held int64) {
	held = max(0, a.g-a.r-left-min(0, a.left())-a.u)
	a.was, a.u = generation{}, 0
	a.confirmed = 0
	return held
}

// isPermits says that a ledger counts permits.
func (l *ledger) isPermits() bool { return l.limit.spec.permits() }

// recount makes the meter say what the entries say.
func (l *ledger) recount() {
	m, ok := l.m.(bucket.Holder)
	if !ok {
		return
	}
	var all, out float64
	for _, x := range l.entries {
		all += float64(max(0, x.g-x.r-x.u))
		out += float64(x.out())
	}
	out = min(out, all)
	m.Hold(all-out, out)
}

// drop forgets what some lenders held, and says whether that was anything.
func (l *ledger) drop(gone func(*entry) bool) bool {
	n := len(l.entries)
	l.entries = slices.DeleteFunc(l.entries, gone)
	if len(l.entries) == n {
		return false
	}
	l.recount()
	return true
}

// expireHeld forgets what lenders held that were not heard for so long that all of it has expired there: a permit lives for at most TTL
// from when it was taken or renewed, and both happen only within a TTL of the protocol after this owner answered.
func (l *ledger) expireHeld(now int64) {
	e := l.limit.e
	l.drop(func(x *entry) bool {
		return x.lender != e.cfg.Node && now-x.seen > int64(l.limit.spec.TTL)+e.creditTTL()
	})
}

// dropHeld forgets, in one partition, what some lenders held; those who were refused are told.
func (e *Engine) dropHeld(p *partition, now int64, gone func(*entry) bool) {
	if e.permitLimits == 0 {
		return
	}
	for _, x := range p.ledgers {
		if x.isPermits() && x.drop(gone) {
			x.refill(now)
			e.tell(p, x)
		}
	}
}

// membersGone frees the permits of members that are no longer in the view.
func (e *Engine) membersGone(now int64) {
	absent := func(x *entry) bool {
		p := e.byName[x.lender]
		return p == nil || !p.present
	}
	for _, p := range e.parts {
		if p.owned {
			e.dropHeld(p, now, absent)
		}
	}
}

// awaitHolders notes who must report before this node grants permits of a partition: all who may hold some.
func (e *Engine) awaitHolders(p *partition) {
	p.unheard = map[string]bool{}
	for _, o := range e.peers {
		if o.present && o != e.self {
			p.unheard[o.name] = true
		}
	}
}

// knowsHeld says that the owner has been told of all permits that members hold of a partition's keys.
func (e *Engine) knowsHeld(p *partition) bool {
	for name := range p.unheard {
		if o := e.byName[name]; o == nil || !o.present {
			delete(p.unheard, name)
		}
	}
	return len(p.unheard) == 0
}

// toldHeld takes in that a peer has reported all its permits of some partitions. It no longer holds any others.
func (e *Engine) toldHeld(from *peer, m *message, now int64) {
	if m.reported == nil || m.echo.inc != e.inc {
		return
	}
	for i, p := range e.parts {
		if len(p.unheard) > 0 && m.reported.has(i) && m.echo.epoch >= p.epoch && p.unheard[from.name] {
			delete(p.unheard, from.name)
			e.dropHeld(p, now, func(x *entry) bool { return x.lender == from.name && x.inc != from.inc })
		}
	}
}

// sayHeld tells this node, as the owner of a key, what it holds itself, before it grants anything.
func (e *Engine) sayHeld(now int64) {
	for _, a := range slices.Clone(e.active) {
		if a.owner == e.self && a.unconfirmed() {
			e.say(a, now)
		}
	}
}

// fallOnPermits is FallbackShare for permits. A node may hold a K-th of them, rounded up, unless it knows that none is
// free. Others may hold all permits meanwhile: that is the excess.
func (e *Engine) fallOnPermits(a *account, d *Decision, cost, now int64) {
	k, most := int64(e.sharers(now)), a.limit.spec.Burst
	free := (most+k-1)/k - a.holds()
	if a.heard && now < a.moment.Load()+int64(a.limit.spec.TTL) {
		free = min(free, most-a.othersHold-a.holds())
	}
	if d.OK = cost <= free; d.OK {
		free -= cost
	}
	d.Remaining, d.MaxExcess = max(0, free), most
}

// renewable is until when a permit of the key may be renewed: its owner, if it hears no more, forgets it soon after.
func (a *account) renewable(e *Engine, now int64) int64 {
	if a.owner == e.self && e.leased(now) {
		return now + int64(a.limit.spec.TTL)
	}
	return a.answered + int64(a.limit.spec.TTL) + e.ttl
}
