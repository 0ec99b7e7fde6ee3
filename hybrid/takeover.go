package hybrid

import "slices"

// A new owner of a partition waits for two things before it decides.
//
//  1. The former owner has stopped: it is out of the table, or it has the same table.
//  2. The state of the keys is here: the former owner's hand-off, or after a crash the heir's standby records.
//     This wait also ends when no member has anything left to send, or after Config.Settle.
//
// A key without a record is full.

// history names the ledgers of a partition on their way from owner to owner. An owner that starts without a hand-off
// begins a new history. Two histories meet when a removed member comes back, or when a hand-off comes late.
type history struct {
	id     uint64
	began  int64 // own clock
	merged int64 // own clock: when it last took in ledgers of another history
}

// takeOver makes this node the owner of partitions that a new table gives it.
func (e *Engine) takeOver(gained []int, c change, now int64) {
	if len(gained) > 0 {
		e.ownEpoch++
	}
	for _, i := range gained {
		p := e.parts[i]
		if !p.owned {
			p.owned, p.ledgers, p.lostAt = true, map[ledgerKey]*ledger{}, now
			if c.founded { // only a node that had a lease in a former cluster misses anything
				p.lostAt = min(now, e.leaseEnd)
			}
		}
		p.epoch, p.takenAt, p.waiting, p.founding = e.ownEpoch, now, true, c.founded
		if name, _ := c.before.Owner(i); c.stays[name] {
			p.former = name
		}
		e.awaitHolders(p)
		for _, h := range p.pending {
			e.applyHandOff(p, h.handOff, now)
		}
		if p.pending = nil; e.off&ruleFormer != 0 {
			p.former, p.founding, p.lostAt = "", true, 0
			e.startAlone(p, now)
		}
	}
}

// outdate is for a partition that this node owned before it was out of the table. Another owner may have gone on from
// the backup, and has settled the credit that was out. The ledgers stay, to be merged with that owner's.
func (e *Engine) outdate(p *partition, founded bool, now int64) {
	p.waiting, p.heirInc = true, 0
	for _, x := range p.ledgers {
		if x.refill(now); founded && !x.isPermits() {
			continue
		}
		var unsettled int64
		for _, y := range x.entries {
			unsettled += y.unsettled(now)
		}
		x.entries, x.held = nil, 0
		x.give(float64(unsettled))
	}
	for _, a := range e.active {
		if a.part == p.id {
			e.renew(a)
		}
	}
}

// endWaits opens the partitions for which nothing more is to be expected, and makes the node ready.
func (e *Engine) endWaits(now int64) {
	for _, p := range e.parts {
		if e.status.Adopted {
			p.former = ""
		} else if p.waiting {
			p.takenAt = now // the former owner may still be packing its keys
		}
		if p.waiting && e.status.Adopted && (e.status.Calm || now >= p.takenAt+e.settle()) {
			e.startAlone(p, now)
		}
	}
	closed := func(p *partition) bool { return p.owned && !p.open() }
	if !e.started && now < e.status.Until && !slices.ContainsFunc(e.parts, closed) {
		e.started = true
		e.solo = e.isSolo(now)
		close(e.ready)
	}
}

// startAlone starts a partition from what this node knows: its standby records, else the state files, else nothing.
func (e *Engine) startAlone(p *partition, now int64) {
	if s := e.standby[p.id]; s != nil {
		e.startFrom(p, e.copiesOf(s, now), s.whole, now)
	}
	if p.waiting = false; p.told() {
		return
	}
	e.startFrom(p, nil, false, now)
	if p.blind = true; p.founding {
		p.lineage = e.inc
	}
	e.useKept(p, now, true)
}

// startFrom takes in standby records, and begins a new history if there is none. whole: no key is missing in them.
// Several members may have records of one key. Then the lowest balance counts.
func (e *Engine) startFrom(p *partition, copies []copyOf, whole bool, now int64) {
	if !p.told() {
		p.history = history{id: e.inc ^ uint64(now) | 1, began: now}
	}
	p.history.merged = now
	for _, c := range copies {
		known := len(p.ledgers)
		x := e.ledgerOfCopy(p, &c, now)
		if x == nil {
			continue
		}
		kin := sameHistory
		if len(p.ledgers) > known {
			kin = onlyHistory
		}
		c.spent = 0
		e.merge(p, x, &c, kin, true, now)
		x.usedBefore = max(x.usedBefore, c.cap-c.bal)
	}
	if p.blind = false; whole {
		p.lostAt = 0
	}
}

// ledgerOfCopy finds or makes the ledger of the key that a copy describes, in the copy's plan.
// It returns nil if the copy is not of a key of this partition.
func (e *Engine) ledgerOfCopy(p *partition, c *copyOf, now int64) *ledger {
	if c.part != p.id {
		return nil
	}
	l, ok := e.limits.Load(c.limit)
	if !ok || l.spec.permits() {
		return nil
	}
	l = l.copied(c)
	x := e.mustLedger(p, l, c.key, now)
	if x.limit != l {
		x.retune(l, now)
	}
	return x
}

// remember charges a new ledger with what this node last heard of the key from a former owner.
func (e *Engine) remember(p *partition, x *ledger, now int64) {
	a := e.accountOf(x.limit, x.key)
	if a == nil || a.planned != x.limit || a.moment.Load() >= p.history.began || x.isPermits() {
		return
	}
	age := now - a.moment.Load()
	used := float64(x.limit.spec.Burst-a.outAll) - a.known - float64(age)*x.limit.growth()
	if used > 0 && (x.m == nil || age < a.waits.next) {
		x.spend(used)
		x.spent, x.usedBefore, x.saved = 0, used, used
	}
}
