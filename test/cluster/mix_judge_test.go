package clustertest

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
)

// The judge compares answers with the twin. Each of its excuses is in docs/reference/guarantees.md.

const (
	syncInterval = 100 * time.Millisecond
	creditLife   = 10 * time.Second // granted credit that is not used has come back by then
)

// enforced leaves out the limits in dry run. They must have no effect on any answer.
func enforced(parts []part) []part {
	return slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.limit.DryRun })
}

// book adds a call to the history of a key.
func (m *mix) book(p part, call span, v verb, tokens float64) *entry {
	e := &entry{span: call, amounts: p.amounts, verb: v, tokens: tokens}
	if v == spends && m.hasCredit(p.limit) {
		e.late = syncInterval
	}
	if v == resets {
		clear(p.refusedAt)
	}
	p.history = append(p.history, e)
	if p.queue {
		e.drained = call.end.Seconds() + p.timeFor(p.mostUsed(call.end), call.end)
	}
	m.keepRoom(p, call, 0)
	return e
}

// waits returns the bounds on the seconds until all parts can pay.
func (m *mix) waits(parts []part, call span) (least, most float64) {
	for _, p := range parts {
		least = max(least, p.wait(p.leastUsed(call.end)-tolerance, p.cost, call.end))
		if used := p.mostUsed(call.begin); p.wait(used, p.cost, call.begin) > 0 {
			most = max(most, p.wait(used+tolerance, p.cost, call.begin))
		}
	}
	return least, most
}

func within(x, least, most float64) bool { return x >= least-slackOf(least) && x <= most+slackOf(most) }

// slackOf is for the rounding of floats and nanoseconds.
func slackOf(x float64) float64 { return 1e-5 + 1e-9*min(math.Abs(x), 1e12) }

func seconds(d time.Duration) float64 {
	if d == jatah.Never {
		return math.Inf(1)
	}
	return d.Seconds()
}

// judgeTake judges the answer to a take, and books it. It returns one entry for each part if the take has passed.
func (m *mix) judgeTake(parts []part, call span, d jatah.Decision) (takes []*entry) {
	switch {
	case d.Err != nil:
		m.judgeError(parts, call, d.Err)
	case d.OK:
		m.judgeAdmission(enforced(parts), call, d)
	default:
		m.judgeRefusal(enforced(parts), call, d)
	}
	for _, p := range parts {
		if !d.OK {
			m.followPlan(p, call)
			m.keepRoom(p, call, p.cost) // a refused take-all takes tokens and gives them back
			continue
		}
		takes = append(takes, m.book(p, call, spends, p.cost)) // even a cost of 0 sets the plan
	}
	return takes
}

func (m *mix) judgeAdmission(parts []part, call span, d jatah.Decision) {
	var least, most float64
	for _, p := range parts {
		used := p.leastUsed(call.end)
		if p.wait(used, p.cost, call.end) > 0 {
			m.fail("above the limit: %v has %.3f tokens", p, p.burst-used)
		}
		if p.unchecked {
			continue
		}
		least = max(least, p.delay(used-tolerance, p.cost))
		most = max(most, p.delay(p.mostUsed(call.begin)+tolerance, p.cost))
	}
	if !within(d.Delay.Seconds(), least, most) {
		m.fail("wrong delay: want %.6f s to %.6f s", least, most)
	}
	if d.RetryAfter > 0 && !d.DryRun {
		m.fail("wrong wait: an admission names %v", d.RetryAfter)
	}
}

func (m *mix) judgeRefusal(parts []part, call span, d jatah.Decision) {
	least, most := m.waits(parts, call)
	for _, p := range parts {
		if p.wait(p.mostUsed(call.begin), p.cost, call.begin) > 0 && p.hasBackup {
			p.refusedAt[p.at] = call.end
		}
	}
	// A node that the owner refuses again and again makes a pause before it asks again.
	pauses := func(p part) bool {
		at, ok := p.refusedAt[p.at]
		return ok && call.begin <= at+syncInterval
	}
	if most == 0 && !slices.ContainsFunc(parts, pauses) {
		m.fail("refused within the limit")
	}
	if len(m.nodes) > 1 {
		// A node that repeats a refusal does not know that another node has changed the plan of the key.
		for _, p := range parts {
			if pauses(p) {
				used := p.usedBeforeChangesOfPlan(call.begin - 2*syncInterval)
				most = max(most, p.wait(used+tolerance, p.cost, call.begin))
			}
		}
		most += 2 * syncInterval.Seconds()
		// Only an owner knows what the other nodes have taken. A take-all may know only one of the limits that refuse.
		knowsAll := isOneKey(parts) && d.Source == jatah.SourceOwner && !m.hasCredit(parts[0].limit)
		if !knowsAll {
			least = 0
		}
	}
	if d.RetryAfter <= 0 || !within(seconds(d.RetryAfter), least, most) {
		m.fail("wrong wait: %v, want %.6f s to %.6f s", d.RetryAfter, least, most)
	}
}

// judgeRemaining judges the tokens that a take or a charge names, after it is booked.
func (m *mix) judgeRemaining(parts []part, call span, d jatah.Decision) {
	estimate := slices.ContainsFunc(parts, func(p part) bool { return m.hasCredit(p.limit) })
	unchecked := slices.ContainsFunc(parts, func(p part) bool { return p.unchecked })
	if !d.OK || estimate || unchecked || parts[0].limit.DryRun {
		return
	}
	least, most := math.Inf(1), math.Inf(1)
	for _, p := range enforced(parts) {
		least = min(least, max(0, math.Floor(p.burst-p.mostUsed(call.begin)-tolerance)))
		most = min(most, max(0, math.Floor(p.burst-p.leastUsed(call.end)+tolerance)))
	}
	if !within(float64(d.Remaining), least, most) {
		m.fail("wrong remaining: want %v to %v", least, most)
	}
}

// followPlan is for a refused take, which may or may not have changed the plan of its key.
func (m *mix) followPlan(p part, call span) {
	if len(p.history) > 0 && p.latest().plan != p.plan && m.peek(p).Plan == p.plan {
		m.book(p, call, spends, 0)
	}
}

// judgeBalances looks at the keys of a call. With several rates, the balance of a key is the lowest one.
func (m *mix) judgeBalances(parts []part) {
	for _, p := range parts {
		counts := !p.limit.DryRun && !p.unchecked && len(p.history) > 0
		if p.nth == 0 && counts {
			m.judgeBalance(p)
		}
	}
}

// judgeBalance looks at a key. The look may lack what other nodes have spent on credit in the last sync interval.
// The owner does not count credit for a key without room.
func (m *mix) judgeBalance(p part) {
	call := span{begin: m.now()}
	st := m.peek(p)
	isStored := st.ResetAfter > 0
	call.end = m.now()
	overflowed := m.overflow != "" && !isStored && m.mayLackRoom(p, []part{p}, call)
	mayBeUnheard := p.latest().end >= call.begin-syncInterval || overflowed
	least, most := math.Inf(1), math.Inf(1)
	for _, rate := range m.ratesOf(p) {
		burst, used := rate.latest().burst, rate.leastUsed(call.end)
		if m.hasCredit(p.limit) && mayBeUnheard {
			used = 0
		}
		least, most = min(least, burst-rate.mostUsed(call.begin)), min(most, burst-used)
		if !isStored && used > tolerance {
			m.fail("wrong balance: %v is full at node %d, but has used %.6f", p, p.at, used)
		}
	}
	if balance := st.Balance + float64(st.Outstanding); isStored && !within(balance, least, most) {
		m.fail("wrong balance: %v has %.6f tokens at node %d, want %.6f to %.6f", p, balance, p.at, least, most)
	}
}

// judgeCharge judges and books a charge. After an overflow, only the keys that had room are charged.
func (m *mix) judgeCharge(parts []part, call span, tokens float64, d jatah.Decision) {
	if d.Err != nil {
		m.judgeError(parts, call, d.Err)
	}
	for _, p := range m.underOwnPlans(parts, call) {
		hadNoRoom := d.Err != nil && m.peek(p).ResetAfter == 0
		if !hadNoRoom && p.burst > 0 {
			m.book(p, call, spends, tokens)
		}
	}
	m.judgeBalances(parts)
}

// judgeRefund judges and books a refund. takes has the take that it corrects for each part, or nil.
func (m *mix) judgeRefund(parts []part, takes []*entry, call span, tokens float64, d jatah.Decision) {
	if d.Err != nil {
		m.fail("unexpected error: %v", d.Err)
	}
	for i, p := range m.underOwnPlans(parts, call) {
		m.book(p, call, refunds, tokens).take = takes[i]
		m.keepRoom(p, call, 0) // the take may be too old for a refund
	}
	m.judgeBalances(parts)
}

// underOwnPlans returns the parts of a refund or a charge, which leave each key under the plan that it has.
// Only a full key may have been evicted, and then starts under the plan of the request.
func (m *mix) underOwnPlans(parts []part, call span) []part {
	parts = slices.Clone(parts)
	for i, p := range parts {
		if len(p.history) == 0 || p.latest().plan == p.plan {
			continue
		}
		if evicted := !m.inUse(p, call.end) && m.peek(p).Plan == p.plan; !evicted {
			parts[i].amounts = p.latest().amounts
		}
	}
	return parts
}

// inUse says that the key of a part is certainly not full.
func (m *mix) inUse(p part, now time.Duration) bool {
	return slices.ContainsFunc(m.ratesOf(p), func(t *keyTwin) bool { return t.leastUsed(now) >= tolerance })
}

// judgeCause judges a refusal for ever of a cost that is within the burst. The answer must name the cause.
func (m *mix) judgeCause(parts []part, d jatah.Decision) {
	aboveBurst := func(p part) bool {
		burst := burstOf(p.limit, p.key, p.plan)
		return burst == 0 || p.cost > burst
	}
	if d.OK || d.RetryAfter != jatah.Never || slices.ContainsFunc(enforced(parts), aboveBurst) {
		return
	}
	if !strings.Contains(d.String(), "split") {
		m.fail("refused for ever without a cause")
	}
}
