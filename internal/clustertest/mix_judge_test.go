package clustertest

import (
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/ring"
)

// The judge compares answers with the twin. Each of its excuses is in docs/reference/guarantees.md.

const (
	syncInterval = 100 * time.Millisecond
	creditLife   = 10 * time.Second // granted credit that is not used has come back by then
)

// twinID names a key. In mode split, each node has a key of its own.
type twinID struct {
	limit, key string
	node       int
}

// keyTwin is what the judge knows of one key.
type keyTwin struct {
	history
	home      string // the node that stores the key
	hasBackup bool
	refusedAt map[int]time.Duration // by node
	roomUntil time.Duration         // the key may need room until then
}

// part is one key that a call uses.
type part struct {
	*keyTwin
	amounts
	limit *jatah.Limit
	at    int // the node that is called
	key   string
	cost  float64
}

func (p part) String() string { return p.limit.Name + "/" + p.key }

func (m *mix) limitNamed(name string) *jatah.Limit {
	return &m.limits[slices.IndexFunc(m.limits, func(l jatah.Limit) bool { return l.Name == name })]
}

func (m *mix) limiter(at int, limit, planName string) *jatah.Limiter {
	l, _ := m.nodes[at].Lookup(limit)
	return plan(m.t, l, planName)
}

// isSplit says that each node has a share of the key. A burst below the number of nodes is not divided.
func (m *mix) isSplit(l *jatah.Limit, key, plan string) bool {
	return len(m.nodes) > 1 && l.Mode == jatah.Split && amountsOf(l, key, plan).burst >= float64(len(m.nodes))
}

func (m *mix) hasCredit(l *jatah.Limit) bool {
	return len(m.nodes) > 1 && l.Mode == jatah.Hybrid && l.Queue == 0
}

// amountsOf returns what the definition says of a key. A whole key wins over a prefix, and both win over the plan.
func amountsOf(l *jatah.Limit, key, plan string) amounts {
	p := jatah.Plan{Rate: l.Rate, Burst: l.Burst}
	if plan != "" {
		p = l.Plans[plan]
	}
	for _, o := range l.Overrides { // prefixes come first
		if o.Key == key {
			plan, p = "override", jatah.Plan{Rate: o.Rate, Burst: o.Burst}
		} else if o.Prefix != "" && strings.HasPrefix(key, o.Prefix) {
			plan, p = o.Plan, l.Plans[o.Plan]
		}
	}
	if l.Queue > 0 && p.Rate.Count > 0 {
		p.Burst = l.Queue + 1
	}
	return amounts{plan, float64(p.Rate.Count) / p.Rate.Per.Seconds(), float64(p.Burst), l.Queue > 0}
}

// partOf returns one key as a node sees it.
func (m *mix) partOf(at int, l *jatah.Limit, key, plan string) part {
	p := part{amounts: amountsOf(l, key, plan), limit: l, at: at, key: key}
	id := twinID{l.Name, key, -1}
	if m.isSplit(l, key, plan) {
		id.node, p.amounts = at, m.shareOf(p)
	}
	if m.twins[id] == nil {
		m.twins[id] = &keyTwin{home: m.peek(p).Owner, hasBackup: len(m.nodes) > 1 && id.node < 0,
			refusedAt: map[int]time.Duration{}}
	}
	p.keyTwin = m.twins[id]
	return p
}

// shareOf returns the amounts of one node in mode split. A bucket is divided into whole tokens.
func (m *mix) shareOf(p part) amounts {
	k, share := float64(len(m.nodes)), p.amounts
	share.rate /= k
	if p.queue {
		share.burst = p.burst / k
		return share
	}
	rank := ring.Rank(m.ring.Members(), m.hosts[p.at].name, m.ring.Hash(p.limit.Name, p.key))
	share.burst = math.Floor((p.burst + k - 1 - float64(rank)) / k)
	return share
}

// partsOf returns the keys that requests use, with the parents. Requests for the same key count as their sum.
func (m *mix) partsOf(at int, reqs ...jatah.Request) (parts []part) {
	for _, r := range reqs {
		for r.Limit != "" {
			p := m.partOf(at, m.limitNamed(r.Limit), r.Key, r.Plan)
			i := slices.IndexFunc(parts, func(o part) bool { return o.limit == p.limit && o.key == p.key })
			if i < 0 {
				i, parts = len(parts), append(parts, p)
			}
			parts[i].cost += float64(r.Cost)
			r.Limit, r.Key, r.Plan = p.limit.Parent, p.limit.Parent, ""
		}
	}
	return parts
}

// enforced leaves out the limits in dry run. They must have no effect on any answer.
func enforced(parts []part) []part {
	return slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.limit.DryRun })
}

func (m *mix) peek(p part) jatah.State {
	plan := p.plan
	if plan == "override" {
		plan = ""
	}
	st, err := m.limiter(p.at, p.limit.Name, plan).Peek(m.t.Context(), p.key)
	if err != nil {
		m.fail("a look at %v fails: %v", p, err)
	}
	return st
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
	m.keepRoom(p, call, 0)
	return e
}

// keepRoom notes that a key needs room until it has refilled, with so many more tokens.
// If the key has a backup, a refund or a reset does not free the room sooner.
func (m *mix) keepRoom(p part, call span, more float64) {
	if !p.hasBackup && !p.limit.DryRun { // the twin does not know what a dry run has counted
		p.roomUntil, more = 0, 0
	}
	var needed float64
	if more > 0 && p.rate > 0 {
		needed = (p.mostUsed(call.end) + more) / p.rate
	}
	if used := p.mostUsed(call.end); used > tolerance {
		needed = max(needed, used/p.latest().rate)
	}
	if m.hasCredit(p.limit) {
		needed += creditLife.Seconds()
	}
	if needed > 0 {
		p.roomUntil = max(p.roomUntil, call.end+time.Duration(math.Ceil(needed*1e9)))
	}
}

// waits returns the bounds on the seconds until all parts can pay.
func (m *mix) waits(parts []part, call span) (least, most float64) {
	for _, p := range parts {
		least = max(least, p.wait(p.leastUsed(call.end)-tolerance, p.cost))
		if used := p.mostUsed(call.begin); p.wait(used, p.cost) > 0 {
			most = max(most, p.wait(used+tolerance, p.cost))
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
		switch {
		case !d.OK:
			m.followPlan(p, call)
			m.keepRoom(p, call, p.cost) // a refused take-all takes tokens and gives them back
		case p.cost == 0:
			takes = append(takes, nil)
		default:
			takes = append(takes, m.book(p, call, spends, p.cost))
		}
	}
	return takes
}

func (m *mix) judgeAdmission(parts []part, call span, d jatah.Decision) {
	var least, most float64
	for _, p := range parts {
		used := p.leastUsed(call.end)
		if p.wait(used, p.cost) > 0 {
			m.fail("above the limit: %v has %.3f tokens", p, p.burst-used)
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
		if p.wait(p.mostUsed(call.begin), p.cost) > 0 && p.hasBackup {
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
		most += 2 * syncInterval.Seconds()
		// A node that repeats a refusal does not know that another node has changed the plan of the key.
		hasOldPlan := func(p part) bool { return pauses(p) && p.changedPlanSince(call.begin-2*syncInterval) }
		if slices.ContainsFunc(parts, hasOldPlan) {
			most = math.Inf(1)
		}
		// Only an owner knows what the other nodes have taken. A take-all may know only one of the limits that refuse.
		knowsAll := len(parts) == 1 && d.Source == jatah.SourceOwner && !m.hasCredit(parts[0].limit)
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
	if !d.OK || estimate || parts[0].limit.DryRun {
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

// judgeError accepts only ErrOverflow, and only if the node of an enforced key has no room.
func (m *mix) judgeError(parts []part, call span, err error) {
	if !errors.Is(err, jatah.ErrOverflow) || m.maxKeys == 0 {
		m.fail("unexpected error: %v", err)
	}
	keys := map[string]int{}
	for _, twin := range m.twins {
		inCall := slices.ContainsFunc(parts, func(p part) bool { return p.keyTwin == twin })
		if inCall || twin.roomUntil > call.begin {
			keys[twin.home]++
		}
	}
	lacksRoom := func(p part) bool {
		isNew := p.leastUsed(call.end) < tolerance || m.hasCredit(p.limit) // the owner hears of credit later
		return isNew && keys[p.home] > m.maxKeys
	}
	if !slices.ContainsFunc(enforced(parts), lacksRoom) {
		m.fail("overflow although there is room: the nodes need room for %v keys", keys)
	}
}

// followPlan is for a refused take, which may or may not have changed the plan of its key.
func (m *mix) followPlan(p part, call span) {
	if len(p.history) > 0 && p.latest().plan != p.plan && m.peek(p).Plan == p.plan {
		m.book(p, call, spends, 0)
	}
}

// judgeBalance looks at a key. The look may lack what other nodes have spent on credit in the last sync interval.
func (m *mix) judgeBalance(p part) {
	if p.limit.DryRun || len(p.history) == 0 {
		return
	}
	p.amounts = p.latest().amounts
	call := span{begin: m.now()}
	st := m.peek(p)
	call.end = m.now()
	least, most := p.burst-p.mostUsed(call.begin), p.burst-p.leastUsed(call.end)
	if m.hasCredit(p.limit) && p.latest().end >= call.begin-syncInterval {
		most = p.burst
	}
	if balance := st.Balance + float64(st.Outstanding); p.burst > 0 && !within(balance, least, most) {
		m.fail("wrong balance: %v has %.6f tokens at node %d, want %.6f to %.6f", p, balance, p.at, least, most)
	}
}

// judgeCharge judges and books a charge. After an overflow, only the keys that had room are charged.
func (m *mix) judgeCharge(parts []part, call span, tokens float64, d jatah.Decision) {
	if d.Err != nil {
		m.judgeError(parts, call, d.Err)
	}
	for _, p := range parts {
		hadNoRoom := d.Err != nil && m.peek(p).ResetAfter == 0
		if !hadNoRoom && p.burst > 0 {
			m.book(p, call, spends, tokens)
		}
		m.judgeBalance(p)
	}
}

// judgeUndo judges and books the refund of a reservation.
func (m *mix) judgeUndo(open *reserved, call span, tokens float64, d jatah.Decision) {
	if d.Err != nil {
		m.fail("unexpected error: %v", d.Err)
	}
	for i, p := range open.parts {
		take := open.takes[i]
		if !p.queue || p.isLast(take, call.begin) {
			take.undone = tokens
		}
		m.book(p, call, undoes, tokens).take = take
		m.judgeBalance(p)
	}
}

// mayHaveLostTrack says that the limiter need not know any more which tokens of a take have refilled.
func (m *mix) mayHaveLostTrack(p part, take *entry) bool {
	refunded := 0
	for i := slices.Index(p.history, take); i < len(p.history); i++ {
		e := p.history[i]
		// A plain refund may have given back the tokens of the take. That is clear only if the key is full.
		leavesDoubt := e.verb == refunds && p.history[:i+1].mostUsed(e.end) > 0
		if leavesDoubt || e.plan != take.plan {
			return true
		}
		if e.verb != spends {
			refunded++
		}
	}
	mayBeEvicted := m.maxKeys > 0 && refunded > 0
	return refunded > 7 || mayBeEvicted
}

// judgeCause judges a refusal for ever of a cost that is within the burst. The answer must name the cause.
func (m *mix) judgeCause(parts []part, d jatah.Decision) {
	aboveBurst := func(p part) bool { return math.IsInf(amountsOf(p.limit, p.key, p.plan).wait(0, p.cost), 1) }
	if d.OK || d.RetryAfter != jatah.Never || slices.ContainsFunc(enforced(parts), aboveBurst) {
		return
	}
	if !strings.Contains(d.String(), "split") {
		m.fail("refused for ever without a cause")
	}
}
