package clustertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
)

// run plays a random schedule. Each seed has its own weights, so some seeds do much of what others never do.
func (m *mix) run() {
	if m.atRunTime {
		m.setOverrides()
	}
	steps := []func(at int){m.take, m.take, m.sleep}
	for _, step := range []func(int){m.sleep, m.take, m.takeAll, m.wait, m.reserve, m.settle, m.refund, m.charge,
		m.reset, m.look, m.crowd, m.load} {
		for range m.rng.IntN(4) {
			steps = append(steps, step)
		}
	}
	for range 150 {
		time.Sleep(10 * time.Microsecond) // a real clock moves between two calls
		oneOf(m.rng, steps...)(m.rng.IntN(len(m.nodes)))
	}
}

// timed makes a call, and returns when it began and ended.
func (m *mix) timed(call func(context.Context)) span {
	begin := m.now()
	call(m.t.Context())
	return span{begin, m.now()}
}

func (m *mix) sleep(int) {
	longest := oneOf(m.rng, time.Millisecond, 20*time.Millisecond, 200*time.Millisecond, time.Second)
	time.Sleep(time.Duration(m.rng.Int64N(int64(longest))))
}

// request draws a request. The costs gather around what the key can hold.
func (m *mix) request() jatah.Request {
	r := m.last
	if r.Limit == "" || m.oneIn(3) {
		r = jatah.Request{Limit: oneOf(m.rng, m.limits...).Name, Key: oneOf(m.rng, "a", "b", "c", "vip1", "vip2")}
	}
	l := m.limitNamed(r.Limit)
	if l.Parent != "" && m.oneIn(8) {
		l = m.limitNamed(l.Parent)
		r = jatah.Request{Limit: l.Name, Key: l.Name}
	}
	// A change of plan under credit has an excess that no exact twin can follow.
	if l.Plans != nil && !m.hasCredit(l) && m.oneIn(4) {
		r.Plan = oneOf(m.rng, "", "pro")
	}
	burst := int64(burstOf(l, r.Key, r.Plan))
	r.Cost = oneOf(m.rng, 1, 1, 1, 2, (burst+1)/2, burst, m.rng.Int64N(burst+2))
	m.last = r
	return r
}

func (m *mix) take(at int) {
	r := m.request()
	for range oneOf(m.rng, 1, 1, 1, 5) {
		m.takeOnce(at, r)
	}
}

func (m *mix) takeOnce(at int, r jatah.Request) (d jatah.Decision) {
	parts, call := m.counted(m.partsOf(at, r), func(ctx context.Context) {
		d = m.limiter(at, r.Limit, r.Plan).Take(ctx, r.Key, r.Cost)
	})
	m.note("node %d: take %v: %v", at, r, d)
	m.judgeTake(parts, call, d)
	m.judgeRemaining(parts, call, d)
	m.judgeCause(parts, d)
	return d
}

func (m *mix) takeAll(at int) {
	reqs := []jatah.Request{m.request(), m.request(), m.request()}[:2+m.rng.IntN(2)]
	var result jatah.Result
	parts, call := m.counted(m.partsOf(at, reqs...), func(ctx context.Context) {
		result = m.nodes[at].TakeAll(ctx, reqs)
	})
	d := jatah.Decision{OK: result.OK, RetryAfter: result.RetryAfter, Err: result.Err}
	for _, each := range result.Decisions {
		d.Delay = max(d.Delay, each.Delay)
	}
	m.note("node %d: take all %v: %v", at, reqs, d)
	m.judgeTake(parts, call, d)
}

// wait calls Wait if the twin knows that the request passes soon.
func (m *mix) wait(at int) {
	r := m.request()
	parts := m.partsOf(at, r)
	_, most := m.waits(enforced(parts), span{m.now(), m.now()})
	unsure := func(p part) bool {
		changesPlan := len(p.history) > 0 && p.latest().plan != p.plan
		return changesPlan || p.delay(p.burst, 1) > 1
	}
	if most > 1 || slices.ContainsFunc(enforced(parts), unsure) {
		return
	}
	// Wait tries several times, and the judge cannot see which try has found no room.
	mayGetFull := func(p part) bool { return p.leastUsed(m.now()+2*time.Second) == 0 }
	if m.overflow != "" && slices.ContainsFunc(parts, mayGetFull) {
		return
	}
	var d jatah.Decision
	call := m.timed(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		d, _ = m.limiter(at, r.Limit, r.Plan).Wait(ctx, r.Key, r.Cost)
	})
	m.note("node %d: wait %v for %v: %v", at, r, call.end-call.begin, d)
	taken := call.end - d.Delay
	if len(m.nodes) > 1 {
		most += 2 * syncInterval.Seconds()
	}
	if d.OK && !within((taken-call.begin).Seconds(), 0, most) {
		m.fail("waited too long: want at most %.6f s and the delay", most)
	}
	m.judgeTake(parts, span{taken, taken}, d)
}

// reserved is a take whose cost is not settled yet.
type reserved struct {
	limiter *jatah.Limiter
	receipt jatah.Receipt
	at      time.Time
	parts   []part
	counted []part // the parts as the take has counted them
	takes   []*entry
}

func (m *mix) reserve(at int) {
	r := m.request()
	r.Cost = max(1, r.Cost)
	open := &reserved{parts: m.partsOf(at, r)}
	var d jatah.Decision
	counted, call := m.counted(open.parts, func(ctx context.Context) {
		open.limiter = m.limiter(at, r.Limit, r.Plan)
		result := m.nodes[at].TakeAll(ctx, []jatah.Request{
			{Limiter: open.limiter, Key: r.Key, Cost: r.Cost}})
		open.receipt, open.at, d = result.Receipt(0), time.Now(), result.Decisions[0]
	})
	m.note("node %d: reserve %v: %v", at, r, d)
	open.counted = counted
	if open.takes = m.judgeTake(counted, call, d); d.OK {
		m.reserved = append(m.reserved, open)
	}
}

// settle corrects the cost of a take.
func (m *mix) settle(int) {
	if len(m.reserved) == 0 {
		return
	}
	open := oneOf(m.rng, m.reserved...)
	m.reserved = slices.DeleteFunc(m.reserved, func(r *reserved) bool { return r == open })
	estimate := open.receipt.Cost
	actual := oneOf(m.rng, 0, m.rng.Int64N(2*estimate+1))
	if slices.ContainsFunc(open.parts, m.deepInDebt) {
		return
	}
	var d jatah.Decision
	settle := func(ctx context.Context) {
		if actual != estimate {
			d = open.limiter.Settle(ctx, open.receipt, actual, time.Since(open.at))
		}
	}
	var call span
	parts := open.parts
	if actual > estimate {
		parts, call = m.counted(parts, settle)
	} else {
		call = m.timed(settle)
	}
	m.note("node %d: commit %d of %v as %d, reserved at %v: %v", open.parts[0].at, estimate, open.parts, actual,
		open.takes[0].begin, d)
	if more := float64(actual - estimate); more > 0 {
		m.judgeCharge(parts, call, more, d)
	} else if more < 0 {
		m.judgeRefund(open.counted, open.takes, call, -more, d)
	}
}

// deepInDebt keeps the schedule away from the bound on debts, which the twin does not have.
func (m *mix) deepInDebt(p part) bool {
	burst := p.burst
	if len(p.history) > 0 { // a charge may find the key under another plan
		burst = min(burst, p.latest().burst)
	}
	return p.mostUsed(m.now())+p.cost > 8*burst
}

func (m *mix) refund(at int) {
	r := m.request()
	parts := m.partsOf(at, r)
	var d jatah.Decision
	call := m.timed(func(ctx context.Context) { d = m.limiter(at, r.Limit, r.Plan).Refund(ctx, r.Key, r.Cost) })
	m.note("node %d: refund %v: %v", at, r, d)
	m.judgeRefund(parts, make([]*entry, len(parts)), call, float64(r.Cost), d)
}

func (m *mix) charge(at int) {
	r := m.request()
	parts := m.partsOf(at, r)
	if slices.ContainsFunc(parts, m.deepInDebt) {
		return
	}
	var d jatah.Decision
	parts, call := m.counted(parts, func(ctx context.Context) {
		d = m.limiter(at, r.Limit, r.Plan).Charge(ctx, r.Key, r.Cost)
	})
	m.note("node %d: charge %v: %v", at, r, d)
	m.judgeCharge(parts, call, float64(r.Cost), d)
}

func (m *mix) reset(at int) {
	r := m.request()
	p := m.partsOf(at, r)[0]
	var err error
	call := m.timed(func(ctx context.Context) { err = m.limiter(at, r.Limit, r.Plan).Reset(ctx, r.Key) })
	m.note("node %d: reset %v", at, p)
	if err != nil {
		m.fail("unexpected error: %v", err)
	}
	for node := range m.nodes {
		if node != at && !m.isSplit(p.limit, r.Key, r.Plan) {
			continue
		}
		for _, share := range m.partsOf(node, r) {
			if share.limit == p.limit && len(share.history) > 0 {
				share.amounts = share.latest().amounts // a reset keeps the plan
				m.book(share, call, resets, 0)
			}
		}
	}
}

func (m *mix) look(at int) { m.judgeBalances(m.partsOf(at, m.request())) }

// caller is one of a crowd.
type caller struct {
	key   string
	parts []part
	d     jatah.Decision
}

func (c caller) hadNoRoom() bool { return c.d.Source == jatah.SourceAllow }

// crowd takes at the same time, mostly from new keys.
func (m *mix) crowd(at int) {
	r := m.request()
	l := m.limitNamed(r.Limit)
	if l.Parent != "" || l.Queue > 0 { // a refused take-all holds tokens, and a queue has an order
		return
	}
	callers := make([]caller, 2+m.rng.IntN(5))
	for i := range callers {
		m.newKeys++
		own := jatah.Request{Limit: r.Limit, Key: fmt.Sprint("new", m.newKeys), Cost: 1}
		if i > 0 && m.oneIn(4) {
			own.Key = callers[i-1].key
		}
		callers[i] = caller{key: own.Key, parts: m.partsOf(at, own)}
	}
	call := m.timed(func(ctx context.Context) {
		var all sync.WaitGroup
		for i, c := range callers {
			all.Go(func() { callers[i].d = m.limiter(at, r.Limit, "").Take(ctx, c.key, 1) })
		}
		all.Wait()
	})
	slices.SortStableFunc(callers, func(a, b caller) int { return a.turn() - b.turn() })
	for _, c := range callers {
		m.judgeCaller(c, call)
	}
}

// turn orders the answers of a crowd. The takes that have used room or tokens explain the other answers.
func (c caller) turn() int {
	switch {
	case !c.d.OK:
		return 2
	case c.hadNoRoom():
		return 1
	}
	return 0
}

func (m *mix) judgeCaller(c caller, call span) {
	m.note("node %d: take 1 of %v in a crowd: %v", c.parts[0].at, c.parts[0], c.d)
	counted := slices.Clone(c.parts)
	for i, p := range c.parts {
		if c.hadNoRoom() {
			counted[i] = m.withoutRoom(p, c.parts, call)
		}
	}
	m.judgeTake(counted, call, c.d)
}

// load repeats one request at all nodes in turn.
func (m *mix) load(int) {
	r, gap := m.request(), oneOf(m.rng, 0, time.Millisecond, 10*time.Millisecond)
	for range 12 {
		for at := range m.nodes {
			m.takeOnce(at, r)
		}
		time.Sleep(gap)
	}
}
