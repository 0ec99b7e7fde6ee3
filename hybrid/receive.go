package hybrid

import (
	"slices"
)

// receive takes in one message. Whatever it says twice, late or out of order changes nothing. What is kept of m is copied: see decoder.
func (e *Engine) receive(now int64, from string, m *message) {
	if e.self == nil || from == e.cfg.Node || m.stamp.inc == 0 {
		return
	}
	e.awakeIfLate(now, 0) // what has queued up in front of a process that was stopped must not be taken for news
	p := e.peer(from)
	if slices.Contains(p.retired, m.stamp.inc) || outlived(m.stamp.inc, p.inc) {
		e.stats.stale.Add(1)
		return // a straggler of a life that is over
	}
	if p.inc != m.stamp.inc {
		e.reborn(p, m.stamp.inc, now)
	}
	newEpoch := m.stamp.epoch > p.stamp.epoch
	if m.stamp.at >= p.stamp.at || p.stamp.inc == 0 {
		// A member that has just come back gets its lease in a moment, so requests wait for it.
		p.stamp, p.stampAt, p.unleased = m.stamp, now, m.unleased && now-p.listedAt >= 3*e.tick
	}
	if m.echo.inc == e.inc && m.echo.at > p.echoed {
		p.echoed, p.heardAt = m.echo.at, now
	}
	e.toldHeld(p, m, now)
	grants := e.grants[:0]
	if len(m.reports) > 0 && m.echo.inc != 0 && m.echo.inc != e.inc {
		// Said to an earlier life of this node. Its sender will hear of this one, and say what it owes anew: charged
		// now, it would be charged twice.
		m.reports, m.probe = nil, true
	}
	e.inquire(p, m, now)
	for i := range m.reports {
		if g, ok := e.handle(p, m.stamp.inc, &m.reports[i], now); ok || m.reports[i].want > 0 {
			grants = append(grants, g)
		}
	}
	e.receiveGrants(p, m, now)
	e.receiveStandby(p, m, now)
	if m.probe || len(grants) > 0 {
		e.sendGrants(p, grants, m.stamp.at, now)
	}
	e.grants = grants
	if newEpoch {
		e.reportHeld(p, now)
	} else if p.awaitsHeld && len(m.grants) > 0 && len(e.active) <= maxLateReports {
		e.sayReported(p, now) // it looks at all active accounts, so with many it is left to the tick
	}
}

// size is about the most bytes that a grant takes.
func (g *grant) size() int {
	n := 75
	if g.flags&grantWaits != 0 {
		n = 130
	}
	if g.flags&grantPlan != 0 {
		n += 12
	}
	return n
}

// sendGrants answers in as few messages as they fit in.
func (e *Engine) sendGrants(to *peer, gs []grant, re, now int64) {
	for {
		n := 0
		for room := e.cfg.MaxMessage - 120; n < len(gs) && (n == 0 || gs[n].size() <= room); n++ {
			room -= gs[n].size()
		}
		e.send(to, &message{re: re, grants: gs[:n]}, now, false)
		if gs = gs[n:]; len(gs) == 0 {
			return
		}
	}
}

func (e *Engine) receiveGrants(p *peer, m *message, now int64) {
	if len(m.grants) > 0 && m.echo.inc != e.inc {
		return // granted to an earlier life of this node: its generations have the same numbers
	}
	ended := false
	for i := range m.grants {
		g := &m.grants[i]
		a := e.byGen[g.gen]
		if a == nil && g.flags&grantRecall != 0 {
			ended = true
		}
		// A grant of another generation, or of another life of the owner, is void.
		if a == nil || a.owner != p || a.limit.gone.Load() || e.closed.Load() || a.ownerInc != 0 && a.ownerInc != m.stamp.inc {
			continue
		}
		a.ownerInc = m.stamp.inc
		if m.re > 0 && g.flags&(grantUnknown|grantLater) == 0 {
			a.confirmed, p.backlog.answeredAt = max(a.confirmed, m.stamp.epoch), now
			p.backlog.readUpTo = max(p.backlog.readUpTo, m.re)
		}
		e.answer(a, g, m.re, now)
	}
	if ended { // the next generation's first report says what became of the credit
		e.reportActive(now)
	}
	e.answered(p, m.re, now)
}

// reborn is called when a peer speaks with a new incarnation: it restarted, or was paused for so long that it is
// sure of nothing any more. Its credit of before is void.
func (e *Engine) reborn(p *peer, inc uint64, now int64) {
	before := p.inc
	if p.inc, p.stamp = inc, (stamp{}); before == 0 {
		return
	}
	if p.retired = append(p.retired, before); len(p.retired) > 8 {
		p.retired = p.retired[1:]
	}
	if sameEngine(before, inc) {
		p.heardAt = now // its pause is over
	} else {
		e.heirReborn(p)
	}
	for _, part := range e.parts {
		if part.owned && e.permitLimits > 0 {
			part.unheard[p.name] = true
		}
	}
	e.rebind(now)
}
