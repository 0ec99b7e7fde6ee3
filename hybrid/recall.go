package hybrid

// Credit that a node holds is not used up. Before the owner refuses a request, it calls the key's credit back from
// all other nodes, and puts the answer off for a round trip. Then a denial counts only tokens that were really spent.

// recallWait is how long the owner waits for credit that it has called back. The asker needs the rest of its time.
func (e *Engine) recallWait() int64 { return int64(e.cfg.AskTimeout) / 2 }

// putOff calls the credit of a key back for an asker, and says whether some may still come in time.
// The calls are repeated whenever the asker asks again, since they may be lost.
func (e *Engine) putOff(x *ledger, asker *entry, now int64) bool {
	first := asker.putOffUntil == 0 || now > asker.putOffUntil+e.recallWait()
	// An overload must not become a flood of recalls. After a denial the owner leaves alone what refills in two ticks.
	little := x.outstanding() <= x.limit.perNs*float64(2*e.tick)
	if first && now < x.recallAgain && little || e.off&ruleRecall != 0 {
		return false
	}
	if first {
		asker.putOffUntil = now + e.recallWait()
	}
	coming := false
	for _, y := range x.entries {
		if y != asker && (first || y.owesRecall() || y.refused > 0 && !little) {
			e.recall(x, y, now)
			coming = coming || y.owesRecall() && now < y.recalledAt+e.recallWait()
		}
	}
	return coming && now < asker.putOffUntil
}

// recallAll is for a key whose amounts have changed: they may allow less than nodes hold.
func (e *Engine) recallAll(x *ledger, but string, now int64) {
	for _, y := range x.entries {
		if y.lender != but {
			e.recall(x, y, now)
		}
	}
}

// recall calls one lender's credit back. The owner's own credit comes at once.
func (e *Engine) recall(x *ledger, y *entry, now int64) {
	to := e.byName[y.lender]
	if y.out() < 1 || to == nil || !to.present {
		return
	}
	if !y.owesRecall() {
		y.recalled, y.recalledAt, x.recallUntil = y.g, now, now+e.recallWait()
	}
	switch a := e.byGen[y.gen]; {
	case !sameEngine(to.inc, y.inc):
	case to != e.self:
		e.send(to, &message{grants: []grant{e.grantOf(x, y, grantRecall, now)}}, now, false)
	case a != nil:
		e.giveBack(a, y.g, now)
	default: // the account has begun another generation
		if a = e.accountOf(x.limit, x.key); a != nil {
			e.giveBack(a, a.g, now)
		}
	}
}

// owesRecall says that the lender has not told what became of the credit that was called back.
func (x *entry) owesRecall() bool { return !x.void && x.c+x.r < x.recalled }

// mayFit says that a refused cost would fit with credit that was called back and has not come.
func (l *ledger) mayFit(asker *entry, now int64) bool {
	var lacking float64
	for _, y := range l.entries {
		if y != asker && y.owesRecall() && now > y.recalledAt+resendAfter {
			lacking += float64(y.out())
		}
	}
	return lacking > 0 && l.level(now)+lacking+1e-6 >= float64(asker.refused)
}

// giveBack returns all credit of a key to its owner. granted is the owner's count: a grant that did not arrive here
// goes back as well, unless a request waits for it.
func (e *Engine) giveBack(a *account, granted, now int64) {
	a.recalled = a.held > 0
	if n := a.drain(); n > 0 {
		a.r += n
		a.refusal.Store(nil) // its waits counted on that credit
	}
	if a.ask == nil && granted > a.g {
		a.r, a.g = a.r+granted-a.g, granted
	}
	if a.counters() != a.ack || a.was.number != 0 {
		e.activate(a)
		r := a.report(now)
		r.want, r.least, r.denied = 0, 0, 0 // the tokens are for the node that asked first
		e.tellOwner(a, r, now)
	}
}

// mustNotKeep says that the node has credit left which it has to return at once. That is so when the node leaves,
// and for a limit that gives no spare credit: there the tokens were granted to a request that has given up.
func (e *Engine) mustNotKeep(a *account) bool {
	return a.left() > 0 && (e.leaving || a.limit.mostSpare() < 1)
}

// reportActive tells the owners of all accounts what they do not know yet, without waiting for the tick.
func (e *Engine) reportActive(now int64) {
	for i := 0; i < len(e.active); i++ {
		switch a := e.active[i]; {
		case a.owner == nil || a.ask != nil || a.counters() == a.ack && a.was.number == 0:
		case a.owner == e.self:
			e.say(a, now)
		default:
			a.owner.reports = append(a.owner.reports, a.report(now))
		}
	}
	for _, p := range e.peers {
		if len(p.reports) > 0 {
			e.pack(p, &message{}, e.cfg.MaxMessage-100, now)
		}
	}
}
