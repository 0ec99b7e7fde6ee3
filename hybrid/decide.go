package hybrid

import (
	"math"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/budget"
)

// begin decides a request that found neither credit nor a standing denial, or makes it wait for the owner.
func (e *Engine) begin(now int64, l *Limit, key string, cost int64) (Decision, *waiter) {
	e.mu.Lock()
	defer e.unlock()
	if e.closed.Load() || e.leftAt != 0 {
		return Decision{Mode: l.spec.Mode, Err: ErrClosed, RetryAfter: bucket.Never}, nil
	}
	e.awakeIfLate(now, 0)
	if cost == 0 || cost > l.spec.Burst {
		return e.look(l, key, cost, now)
	}
	if d, ok := e.takeSolo(l, key, cost, now); ok {
		return d, nil
	}
	a, err := e.account(l, key)
	if err == nil && a.limit != l {
		e.replan(a, l)
	}
	if err == ErrOverflow {
		return e.noRoom(&l.spec), nil
	}
	if err != nil {
		return Decision{Mode: l.spec.Mode, Err: err, RetryAfter: e.cfg.Tick}, nil
	}
	e.bind(a)
	if e.unavailable(a.owner, now) {
		e.stats.silent.Add(1)
		return e.fallInto(a, cost, nil, now), nil
	}
	if !a.live && a.g > 0 && now-a.idleAt > 10*e.tick {
		e.renew(a) // the owner may have forgotten a quiet key: say nothing that it would have to know
	}
	if l.spec.Mode == Hybrid {
		if left, ok := a.spend(cost); ok { // it came while the lock was waited for
			return l.credited(&l.spec, a, left), nil
		}
		if e.overshoot(a, cost, now) {
			return a.decision(true, SourceLocal, now), nil
		}
	}
	w := e.wait(a, cost, now)
	select {
	case d := <-w.done: // this node is the owner
		return d, nil
	default:
		return Decision{}, w
	}
}

// look answers a request that takes nothing: of cost 0, or above the burst. It stores nothing that was not there.
func (e *Engine) look(l *Limit, key string, cost, now int64) (Decision, *waiter) {
	if d, ok := e.lookSolo(l, key, cost, now); ok {
		return d, nil
	}
	if cost > l.spec.Burst {
		if a := e.accountOf(l, key); a != nil && a.heard {
			d := a.decision(false, SourceLocal, now)
			d.RetryAfter = bucket.Never
			return d, nil
		}
		return Decision{Mode: l.spec.Mode, Remaining: l.spec.Burst, RetryAfter: bucket.Never}, nil
	}
	if a := e.accountOf(l, key); a != nil && a.heard {
		d := a.decision(true, SourceLocal, now)
		if l.alg != nil {
			if left := a.waits.next - (now - a.moment.Load()); a.known+float64(a.outAll) < 0 && left > 0 {
				d.OK, d.RetryAfter = false, wait(left)
			}
			return d, nil
		}
		d.inDebt(l, a.known+float64(a.outAll)+float64(now-a.moment.Load())*l.growth()+float64(min(0, a.left())))
		return d, nil
	}
	hash := e.hash(l, key)
	if p := e.parts[e.partOf(hash)]; p.owned {
		x := e.peekLedger(p, l, key, now)
		level := x.level(now)
		d := Decision{OK: true, Mode: l.spec.Mode, Source: SourceOwner, Remaining: min(max(0, int64(math.Floor(level))), l.spec.Burst),
			ResetAfter: l.fill(float64(l.spec.Burst) - level)}
		if d.inDebt(l, level+x.outstanding()); x.m != nil {
			if d.ResetAfter = x.m.Reset(); !d.OK {
				d.RetryAfter = wait(x.waitFor(0, now))
			}
		}
		return d, nil
	}
	return Decision{OK: true, Mode: l.spec.Mode, Remaining: l.spec.Burst}, nil
}

// inDebt refuses a look at a key that has less than nothing.
func (d *Decision) inDebt(l *Limit, level float64) {
	if level < 0 {
		d.OK, d.RetryAfter = false, max(1, l.fill(-level))
	}
}

// sync tells the owner of a refund or charge, or just asks it for the balance.
func (e *Engine) sync(now int64, l *Limit, key string, refund, charge int64) (*account, *waiter, error) {
	e.mu.Lock()
	defer e.unlock()
	if e.closed.Load() {
		return nil, nil, ErrClosed
	}
	e.awakeIfLate(now, 0)
	a, err := e.account(l, key)
	if err != nil {
		return nil, nil, err
	}
	e.bind(a)
	if !a.live && a.idleAt == 0 {
		a.idleAt = now // the sweep must leave a new account until the caller has read the answer from it
	}
	a.u = saturatingAdd(a.u, min(refund, a.missing(l)))
	if charge > 0 { // no debt is deeper than a message can say
		n := min(charge, max(0, a.left()+4*maxBurst))
		if a.gain(-n); a.fallback != nil {
			a.fallback.owed.Advance(e.wall(now), 1, 0)
			a.fallback.owed.Use(float64(n), 0)
		}
	}
	if refund > 0 || charge > 0 {
		e.activate(a)
		a.refusal.Store(nil)
	}
	if e.unavailable(a.owner, now) {
		return a, nil, nil
	}
	return a, e.wait(a, 0, now), nil
}

// overshoot spends up to floor(phi*b/K) beyond credit without asking, only where the balance seen last was above
// phi*b, and again only when the owner has charged the last one.
func (e *Engine) overshoot(a *account, cost, now int64) bool {
	budget := a.limit.spec.Overshoot * float64(a.limit.spec.Burst)
	if budget == 0 || a.heard && a.known <= budget || !e.started {
		return false
	}
	if allowance := int64(budget / float64(e.k)); a.left()-cost < -allowance {
		return false
	}
	a.gain(-cost)
	e.activate(a)
	if a.ask == nil && a.owner != e.self {
		r := a.report(now)
		r.want = saturatingAdd(r.c, r.r)
		e.send(a.owner, &message{reports: []report{r}}, now, false)
	}
	return true
}

// account finds or makes the account of a key.
func (e *Engine) account(l *Limit, key string) (*account, error) {
	p, _ := l.keys.Find(key)
	if a := e.accountIn(p, key); a != nil {
		return a, nil
	}
	now := e.now()
	if p != nil {
		e.unfold(l, p, now) // others are to know of the key
	}
	reserved := e.isShared(key, l.plan)
	if !e.roomForKey(l, accountBytes+int64(len(key)), reserved, now) {
		return nil, ErrOverflow
	}
	hash := e.hash(l, key)
	a := &account{limit: l, key: strings.Clone(key), part: e.partOf(hash)}
	a.as.Store(l)
	add := l.keys.Add
	if reserved {
		add = l.keys.AddReserved
	}
	p, _ = add(key, func(p *purse) {
		a.purse = p
		e.accounts.add(a)
		p.credit.reuse(0)
		p.balance.Store(0)
		p.state.Store(uint64(a.number))
		p.moment.Store(0)
	})
	if p == nil {
		e.giveRoom(a.size(), now)
		return nil, ErrOverflow
	}
	e.gen++
	a.gen = e.gen
	e.byGen[a.gen] = a
	if a.owner = e.ownerOf(a.part); a.owner != nil {
		a.ownerInc = a.owner.inc
	}
	return a, nil
}

// handle is the owner's side of a report or an ask; ok false: this node cannot answer for the key, or not yet.
func (e *Engine) handle(from *peer, inc uint64, m *report, now int64) (g grant, ok bool) {
	l, ok := e.limits.Load(m.limit)
	if ok {
		l, ok = l.Plan(m.plan)
	}
	if !ok {
		return grant{gen: m.gen, flags: grantLater}, false // see inquire
	}
	l = l.For(m.key)
	hash := e.hash(l, m.key)
	p := e.parts[e.partOf(hash)]
	decides := e.decides(p, l, now)
	// Holders report their permits before the partition opens.
	// A report of a lost key is answered if it wants nothing, or its sender would repeat it every tick.
	listens := l.spec.permits() || m.want == 0 && p.open() && e.leased(now)
	if !p.owned || !decides && !listens {
		return grant{gen: m.gen, flags: grantLater}, false
	}
	if m.g == 0 && m.c == 0 && m.u == 0 && m.want == 0 && m.was.number == 0 && e.stored(p, l, m.key, now) == nil {
		x := e.peekLedger(p, l, m.key, now) // a look stores nothing
		return e.grantOf(x, &entry{gen: m.gen}, 0, now), true
	}
	x := e.ledger(p, l, m.key, now)
	if x == nil && l.spec.permits() && m.c > m.u { // permits that are held: others must not be given them once there is room
		x = e.mustLedger(p, l, m.key, now)
	}
	if x == nil {
		e.ownerFull()
		return grant{gen: m.gen, flags: grantContended | grantRefused | grantOverflow}, true // a rate of 0: how it is in a tick is not known, whatever the cost
	}
	defer e.weigh(p, x)
	if x.limit != l && x.requested(from.name, inc, m) { // the plan of the last request holds, not that of some node which still has credit
		x.retune(l, now)
		defer e.recallAll(x, from.name, now)
	}
	x.refill(now)
	had := x.returned(from.name, inc, m.gen)
	n := e.settleReport(x, from.name, inc, m, now)
	if n == nil {
		return e.grantOf(x, &entry{gen: m.gen}, grantUnknown, now), true
	}
	known := decides && (!x.isPermits() || e.knowsHeld(p))
	if known {
		e.grantTo(x, n, m, now)
	}
	var flags uint64
	if m.want > n.g && !known {
		flags = grantHold
	} else if m.want > n.g {
		flags = e.refusing(x, n, m, now)
	} else if m.want > 0 { // a report that wants nothing does not end the denial that its sender holds
		n.refused = 0
	}
	if m.want > 0 && flags != grantHold {
		n.putOffUntil = 0
	}
	e.changed(p, x)
	if n.r+n.u > had {
		e.tell(p, x)
	}
	g = e.grantOf(x, n, flags, now)
	e.namePlan(&g, x, l)
	return g, true
}

// requested says that a report tells of requests, and not only of credit that is held.
func (l *ledger) requested(lender string, inc uint64, m *report) bool {
	x := l.find(lender)
	return m.want > 0 || m.denied > 0 || x != nil && x.inc == inc && x.gen == m.gen && m.c > x.c && !x.owesRecall()
}

// grantOf is what a lender is told of its entry and of the key.
func (e *Engine) grantOf(x *ledger, n *entry, flags uint64, now int64) grant {
	g := grant{gen: n.gen, g: n.g, c: n.c, r: n.r, u: n.u, bal: x.level(now), rate: x.limit.perNs * 1e9,
		out: int64(x.outstanding()), flags: flags}
	if flags&(grantRefused|grantNews) != 0 && x.mayFit(n, now) {
		g.flags |= grantSoon
	}
	if x.m != nil {
		g.flags |= grantWaits
		g.waits = x.waits(n.refused, now)
	}
	return g
}

// refusing decides what goes with an answer that does not grant all that is wanted. While other nodes hold credit,
// the credit is called back and the answer is put off. Otherwise the answer is a denial.
func (e *Engine) refusing(x *ledger, n *entry, m *report, now int64) uint64 {
	coming := e.putOff(x, n, now)
	e.grantTo(x, n, m, now)
	switch {
	case m.want <= n.g:
		return 0
	case coming:
		return grantHold
	}
	n.refused = max(1, m.least-m.c-m.r)
	if now >= x.recallAgain {
		x.recallUntil, x.recallAgain = 0, now+e.tick
	}
	var demand float64
	for _, y := range x.entries {
		demand += e.wanted(y, now)
	}
	n.quietUntil = now + 10*e.tick
	n.told, n.toldAt = x.level(now), now
	if x.m != nil {
		n.quietUntil += min(ns(x.m.Wait(float64(n.refused))), int64(time.Hour))
	} else if rate := x.limit.perNs; rate > 0 {
		n.quietUntil += int64(min(max(0, float64(n.refused)-x.level(now))/rate, float64(time.Hour)))
	}
	if demand > x.limit.perNs {
		return grantContended | grantRefused
	}
	return grantRefused
}

func (e *Engine) hash(l *Limit, key string) uint64 { return e.ringHash(l.def.Load().Name, key) }

// ledger finds or makes the ledger of a key; nil: there is no room for a new one.
func (e *Engine) ledger(p *partition, l *Limit, key string, now int64) *ledger {
	return e.ledgerOf(p, l, key, false, now)
}

// mustLedger is ledger for what others have kept of a key, which is not forgotten for want of room.
func (e *Engine) mustLedger(p *partition, l *Limit, key string, now int64) *ledger {
	return e.ledgerOf(p, l, key, true, now)
}

func (e *Engine) ledgerOf(p *partition, l *Limit, key string, must bool, now int64) *ledger {
	if x := e.stored(p, l, key, now); x != nil {
		return x
	}
	size := ledgerBytes + entryBytes + int64(len(key))
	if must {
		e.budget.Add(budget.Ledgers, size)
	} else if !e.roomForLedger(size, e.isShared(key, l.plan), now) {
		return nil
	}
	key = l.owned(key) // it may be part of a packet
	x := e.peekLedger(p, l, key, now)
	e.store(p, x, size)
	return x
}

// stored is the ledger of a key, nil if it has none. A solo key gets one: somebody else has come.
func (e *Engine) stored(p *partition, l *Limit, key string, now int64) *ledger {
	k := ledgerKey{l.root, key}
	if e.nsolo > 0 {
		if q, _ := l.keys.Find(key); q != nil && q.credit.has(creditSolo) {
			e.unfold(l, q, now)
		}
	}
	return p.ledgers[k]
}

// peekLedger is the key's ledger at now, or what it would start from; it is not stored.
func (e *Engine) peekLedger(p *partition, l *Limit, key string, now int64) *ledger {
	if x := e.stored(p, l, key, now); x != nil {
		x.refill(now)
		return x
	}
	x := &ledger{limit: l, key: key, pool: float64(l.spec.Burst), at: now}
	if l.alg != nil {
		x.m = l.alg.New()
	}
	x.refill(now)
	if p.blind {
		e.remember(p, x, now)
	}
	return x
}

// eachLedger goes through the ledgers of a limit and of its plans.
func (e *Engine) eachLedger(p *partition, l *Limit, f func(*ledger)) {
	for k, x := range p.ledgers {
		if k.limit == l {
			f(x)
		}
	}
}

// tell puts a ledger on the list of those whose refused nodes are told, at the next tick, that tokens are there.
func (e *Engine) tell(p *partition, x *ledger) { e.tellOf(p, x, false) }

func (e *Engine) tellOf(p *partition, x *ledger, rate bool) {
	if x.telling != nil { // there is more: also for those who were refused since
		x.telling.ticks, x.telling.rate = tellTicks, x.telling.rate || rate
		return
	}
	for _, n := range x.entries {
		if n.refused > 0 {
			x.telling = &tell{p, x, tellTicks, rate}
			e.telling = append(e.telling, x.telling)
			return
		}
	}
}

const tellTicks = 5 // a message may be lost

type tell struct {
	p     *partition
	x     *ledger
	ticks int  // how often it is said: a message may be lost
	rate  bool // the pool fills faster now: of interest even if there is no more in it yet
}

// tellRefused queues the news for those who were refused: there is more now than they were told.
func (e *Engine) tellRefused(now int64) {
	keep := e.telling[:0]
	for _, t := range e.telling {
		if t.ticks--; t.ticks < 0 || !t.p.has(t.x) {
			t.x.telling = nil
			continue
		}
		keep = append(keep, t)
		t.x.refill(now)
		for _, n := range t.x.entries {
			level := t.x.level(now)
			if n.refused == 0 || now > n.quietUntil {
				continue
			}
			if reckons := n.told + float64(now-n.toldAt)*t.x.limit.growth(); level < reckons+0.01 && !t.rate {
				continue // no more than the node expects by itself
			}
			e.newsTo(t.x, n, now)
		}
	}
	e.telling = keep
}

// newsTo tells a lender, with the next tick, how a key stands.
func (e *Engine) newsTo(x *ledger, n *entry, now int64) {
	g := e.grantOf(x, n, grantNews, now)
	if n.lender == e.cfg.Node {
		if a := e.byGen[n.gen]; a != nil {
			e.answer(a, &g, 0, now)
		}
	} else if to := e.byName[n.lender]; to != nil && to.present && to.inc == n.inc {
		to.due = append(to.due, g)
	}
}
