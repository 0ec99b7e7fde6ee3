package hybrid

import (
	"math"

	"github.com/jatah-io/jatah/bucket"
)

// kinship says how the history of a hand-off relates to the history that its receiver has.
type kinship uint8

const (
	onlyHistory    kinship = iota // the receiver has waited for this hand-off
	sameHistory                   // the hand-off has come on two ways
	olderHistory                  // the receiver started without the hand-off
	youngerHistory                // the sender started by itself while the receiver lived on
)

// applyHandOff takes in what a former owner or an heir says of one partition.
func (e *Engine) applyHandOff(p *partition, h *handOff, now int64) {
	e.dissolve(nil, now)
	if h.from == p.former && h.table == idOf(e.status.Table) {
		p.former = ""
	}
	t, copies := h.tenures[p.id], h.copiesIn(p.id)
	for i := 0; i < len(copies) && now > h.at; i++ {
		e.age(&copies[i], h.at, now)
	}
	switch {
	case h.restore:
		if p.waiting || p.lostAt != 0 || now < p.history.began+e.settle() {
			e.startFrom(p, copies, t.lostFor == 0, now)
		}
	case p.applied[h.inc] >= h.epoch:
		return
	default:
		if p.applied == nil || len(p.applied) >= 64 { // incarnations of processes that are long gone
			p.applied = map[uint64]uint64{}
		}
		p.applied[h.inc] = h.epoch
		kin, apart := p.meet(t, h.at, now)
		for i := range copies {
			if x := e.ledgerOfCopy(p, &copies[i], now); x != nil {
				e.merge(p, x, &copies[i], kin, apart, now)
			}
		}
		e.stats.handOffsIn.Add(1)
	}
	p.waiting = p.waiting && h.outdated
	e.useKept(p, now, false)
}

// meet compares the sender's history, as of at, with the partition's own. The partition goes on with the older one.
// apart says that the older history cannot know what the younger one spent: it has merged nothing since that began.
func (p *partition) meet(t tenure, at, now int64) (kin kinship, apart bool) {
	own, other := p.history, history{t.history | 1, at - t.age, at - t.mergedAgo}
	p.history.merged = now
	switch {
	case !p.told():
		kin, apart = onlyHistory, true
	case other.id == own.id:
		return sameHistory, false
	case other.began > own.began:
		return youngerHistory, own.merged < other.began
	default:
		kin, apart = olderHistory, other.merged < own.began
		other.merged = now
	}
	p.blind, p.history, p.lineage, p.lostAt = false, other, t.lineage, 0
	if t.lostFor > 0 {
		p.lostAt = at - t.lostFor
	}
	return kin, apart
}

// merge joins a ledger and another owner's copy of it. If their histories are apart, the older one is charged with
// what was spent in the younger one. Then the lower balance counts.
func (e *Engine) merge(p *partition, x *ledger, c *copyOf, kin kinship, apart bool, now int64) {
	mine, theirs := e.copyOf(p, x, now), c.spent
	spent := mine.spent + theirs
	if !apart {
		spent, mine.spent, theirs = max(mine.spent, theirs), 0, 0
	}
	x.fullAt = min(x.fullAt, now-c.busy)
	e.changed(p, x)
	if kin != sameHistory {
		x.held, x.heldUntil = x.held+c.out, now+e.creditTTL()
	}
	var unknown float64 // spent here, and not known to the copy
	switch kin {
	case onlyHistory:
		mine.bal = math.Inf(1)
	case olderHistory:
		unknown = mine.spent
	case youngerHistory:
		x.spend(theirs)
		mine.bal -= theirs
	}
	if c.bal-unknown < mine.bal {
		x.load(c, now)
		if x.m != nil && kin == olderHistory {
			unknown -= mine.out // a meter counts credit that is out by itself
		}
		x.spend(unknown)
	}
	if twice := min(mine.bal, c.bal) - x.level(now); kin == youngerHistory && twice > 0 && c.out > 0 {
		x.give(min(twice, c.out)) // a meter has counted credit that the younger history had inherited
	}
	if x.clamp(now); kin != sameHistory {
		x.spent = spent
		e.inherit(x, c, now)
	}
}

// load sets a ledger to what a copy says. Its sender may have had another definition of the limit.
func (l *ledger) load(c *copyOf, now int64) {
	if l.m == nil {
		l.pool, l.at = c.bal, now
	} else if !l.loadMeter(c.state, now) {
		l.m.Use(max(0, min(c.cap-c.bal-bucket.Taken(l.m), l.m.Free())), l.outstanding())
	}
}

// inherit takes over what a copy says beside the balance.
func (e *Engine) inherit(x *ledger, c *copyOf, now int64) {
	x.carried, x.saved = true, max(x.saved, c.saved)
	for i := range c.entries {
		e.inheritEntry(x, &c.entries[i], now)
	}
}

// inheritEntry takes over what the former owner granted to a lender. If the lender has reported here already, its new
// generation gets the credit that is left. Otherwise the credit waits for the first report, until it runs out.
func (e *Engine) inheritEntry(x *ledger, h *handedEntry, now int64) {
	y := &entry{lender: h.lender, inc: h.inc, gen: h.number, g: h.g, c: h.c, r: h.r, u: h.u,
		until: now + e.creditTTL(), seen: now}
	y.void = float64(y.out()) > x.held // it is not among the credit that is out, so it was written off
	if x.held -= float64(y.out()); y.void {
		y.until = now
	}
	have := x.find(h.lender)
	if have == nil {
		x.entries = append(x.entries, y)
		return
	}
	left, back := x.carry(y, have, now)
	news := left > 0 && !have.void
	if news {
		have.g += left
		have.until = max(have.until, now+e.creditTTL())
	}
	if x.give(back); news {
		e.newsTo(x, have, now)
	}
}
