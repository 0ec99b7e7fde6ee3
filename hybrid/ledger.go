package hybrid

import (
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// ledger is the owner's side of one key: the pool and what was granted out of it.
//
// The pool is kept as tokens in a float64 together with the time it was exact at. Grants,
// charges and returns change it by whole tokens, which are exact below 2^53, and the time
// only moves when the pool is clamped, so rounding does not add up:
// refilling from the same moment is one multiplication, whenever it is asked for.
//
// Invariant: pool + sum(G-C-R) <= burst.
type ledger struct {
	limit *Limit
	key   string

	m          bucket.Meter // instead of pool, where the rule is another than a token bucket
	spent      float64      // granted and charged in the partition's present history
	usedBefore float64      // when that history began: refunds can lower spent by as much
	pool       float64
	at         int64   // own clock: the time at which pool is meant
	fullAt     int64   // own clock: when the pool was last full
	saved      float64 // tokens that count as used because a snapshot said so
	carried    bool    // another owner handed it over

	entries   []*entry // by lender; few
	held      float64  // credit that a former owner had granted, counted for one TTL
	heldUntil int64

	size int64 // bytes that are counted for it; 0: it is not stored

	recallUntil int64 // own clock: until then credit is being called back, and nobody gets spare credit
	recallAgain int64 // own clock: after a denial, credit is not called back again before then
	heirDue     bool  // changed since it was sent to the heir
	heirMissing bool  // the heir has never confirmed it
	heirHas     heirHas
	telling     *tell // on the list of ledgers that have news for nodes they refused
}

// entry is what one lender was granted, consumed, returned and refunded in one generation.
// All four only grow; both sides merge by max.
type entry struct {
	lender      string
	inc, gen    uint64
	g, c, r, u  int64
	arrived     int64      // of g, what the lender has confirmed
	was         generation // what its lender held of the owner before, in case that hands it over yet
	void        bool       // written off: any later report of this generation is unknown
	until       int64      // when the credit runs out, own clock
	seen        int64      // last report
	demand      float64
	used        int64   // what the last report added to C
	refused     int64   // the cost that was refused last, 0 when satisfied since
	quietUntil  int64   // when the denial that the lender holds ends by itself
	told        float64 // the level that went with that denial
	toldAt      int64
	recalled    int64 // g when its credit was called back last
	recalledAt  int64 // own clock
	putOffUntil int64 // own clock: until then its ask waits for the credit of others
}

func (x *entry) out() int64 {
	if x.void {
		return 0
	}
	return max(0, x.g-x.c-x.r)
}

// unsettled is what the lender may not have got or not have spent of its grants. It may tell that to the next owner.
func (x *entry) unsettled(now int64) int64 {
	if x.out() == 0 && now-x.seen > settleWithin {
		return 0
	}
	return max(0, x.g-min(x.c+x.r, x.arrived))
}

// settleWithin is how long a lender that was out of reach can still say that it did not spend its credit.
const settleWithin = int64(30 * time.Second)

// outstanding is the credit that is out now, in tokens.
func (l *ledger) outstanding() float64 {
	o := l.held
	for _, x := range l.entries {
		o += float64(x.out())
	}
	return o
}

// refill moves the ledger to now. Credit that ran out meanwhile is written off at the very
// moment it ended: it counts as consumed then, and only from then on the pool refills in its place.
func (l *ledger) refill(now int64) {
	if l.isPermits() { // what is out may be held: it is not written off
		l.expireHeld(now)
		l.advance(now)
		return
	}
	for {
		end, x := now, (*entry)(nil)
		held := l.held > 0 && l.heldUntil < end
		if held {
			end = l.heldUntil
		}
		for _, y := range l.entries {
			if y.out() > 0 && y.until < end {
				end, x, held = y.until, y, false
			}
		}
		l.advance(end)
		switch {
		case x != nil:
			x.void = true
		case held:
			l.held = 0
		default:
			return
		}
	}
}

// advance refills to end. While the pool is not full its moment stays, so each refill starts from the same exact value.
func (l *ledger) advance(end int64) {
	if l.m != nil {
		l.m.Advance(l.limit.e.wall(end), 1, l.outstanding())
	} else if room, level := l.burst()-l.outstanding(), l.level(end); level >= room {
		l.pool, l.at, l.fullAt = max(room, min(level, 0)), max(l.at, end), max(l.at, end)
	}
}

func (l *ledger) burst() float64 { return float64(l.limit.spec.Burst) }

// level is the pool at now; refill has just been called.
func (l *ledger) level(now int64) float64 {
	if l.m != nil {
		return l.m.Free()
	}
	return l.pool + float64(max(0, now-l.at))*l.limit.perNs
}

// isFull says that the ledger holds nothing that a new one would not: no credit, no debt, a full pool.
func (l *ledger) isFull(now int64) bool {
	if l.m != nil {
		return l.m.Fresh() && l.outstanding() == 0
	}
	return l.outstanding() == 0 && l.level(now) >= l.burst()
}

// quietSince is when a lender last said something of the key.
func (l *ledger) quietSince() (at int64) {
	for _, x := range l.entries {
		at = max(at, x.seen)
	}
	return at
}

// find returns the entry of a lender.
func (l *ledger) find(lender string) *entry {
	for _, x := range l.entries {
		if x.lender == lender {
			return x
		}
	}
	return nil
}

// returned is what a lender has returned and refunded in a generation, as far as is known.
func (l *ledger) returned(lender string, inc, gen uint64) int64 {
	if x := l.find(lender); x != nil && x.inc == inc && x.gen == gen {
		return x.r + x.u
	}
	return 0
}

// settleReport takes a report's counters into the ledger: returns and refunds fill the pool, consumption
// ends credit, and consumption beyond credit is charged. It returns nil for a report that must
// not be believed: of a generation that was written off, is older, or was granted by another owner.
func (e *Engine) settleReport(l *ledger, from string, inc uint64, m *report, now int64) *entry {
	x := l.find(from)
	if x == nil || x.inc != inc || x.gen != m.gen {
		if m.g > 0 || x != nil && x.inc == inc && x.gen > m.gen {
			return nil
		}
		if x == nil {
			x = &entry{lender: from}
			l.entries = append(l.entries, x)
		}
		// The credit of the generation before counts as consumed, unless the report says what was left of it.
		if old := *x; e.off&ruleGeneration == 0 {
			*x = entry{lender: from, inc: inc, gen: m.gen, was: m.was, seen: old.seen, demand: old.demand}
			left, back := l.carry(&old, x, now)
			if x.g = left; back > 0 {
				l.give(back)
			}
			if old.seen == 0 { // what it has refused so far may have come over any time
				x.seen = now - 2*e.tick
			}
		} else {
			x.inc, x.gen, x.void = inc, m.gen, false
		}
	}
	if x.void {
		return nil
	}
	used := max(0, m.c-x.c)
	x.c, x.used, x.arrived = max(x.c, m.c), used, max(x.arrived, m.g)
	if l.isPermits() { // an entry that was dropped and came back: what the lender may use is held
		x.g = max(x.g, m.g)
	}
	if l.m != nil && used > 0 {
		l.m.Use(0, l.outstanding()) // credit that was spent is no longer out
	}
	if d := m.r - x.r; d > 0 {
		x.r, x.used = m.r, 0 // a node that returns credit wants no more
		l.give(float64(d))
	}
	if d := m.u - x.u; d > 0 {
		x.u = m.u
		l.give(float64(d))
	}
	if over := x.c + x.r - x.g; over > 0 {
		x.g += over
		l.charge(float64(over), m.debt, now)
		e.stats.debt.Add(uint64(over))
		if m.debt.age > e.tick { // the use of a whole outage says nothing of the demand now
			used, x.used = 0, 0
		}
	}
	l.recount()
	l.clamp(now)
	x.until = now + e.creditTTL()
	if from == e.cfg.Node {
		// The owner's own credit is not written off here, because its account says nothing while it is idle.
		x.until = math.MaxInt64
	}
	dt := float64(max(now-x.seen, int64(1e6)))
	x.demand += (1 - math.Exp(-dt/float64(2*e.tick))) * (float64(used+m.denied)/dt - x.demand)
	x.seen = now
	return x
}

// clamp takes away what a refund filled the pool with above what it can hold.
func (l *ledger) clamp(now int64) {
	if l.m != nil {
		return
	}
	gain := float64(max(0, now-l.at)) * l.limit.perNs
	if room, level := l.burst()-l.outstanding(), l.pool+gain; level > room {
		l.pool = max(room, min(level, 0)) - gain
	}
}

// carry closes a generation, and returns what is left of its grants for next, the lender's present generation.
// back is what was returned and refunded, and not known yet. A debt that was charged is added to left, because
// next reports it again.
func (l *ledger) carry(x, next *entry, now int64) (left int64, back float64) {
	was := next.was
	if was.number == 0 || !sameEngine(x.inc, next.inc) || x.gen < was.number || x.gen >= next.gen {
		return 0, 0
	}
	if x.gen > was.number { // the lender never got an answer in this generation
		was = generation{}
	}
	left, back = max(0, x.g-was.c-max(x.r, was.r)), float64(max(0, was.r-x.r)+max(0, was.u-x.u))
	if x.void {
		return 0, l.unspent(left+int64(back), now-x.until)
	}
	return left, back
}

// unspent returns how much goes back to the pool of credit that was written off some time ago and was not spent.
// The pool may have refilled in its place meanwhile, so this is for slow limits only, and for a short time.
func (l *ledger) unspent(credit, ago int64) float64 {
	const slow = 10 * time.Minute
	s := &l.limit.spec
	fast := func(r bucket.Rate) bool { return r.Per < slow }
	switch {
	case s.permits() || s.fill(l.burst()) < slow || ago > settleWithin:
		return 0
	case l.m == nil:
		return max(0, float64(credit)-float64(ago)*l.limit.perNs)
	case slices.ContainsFunc(s.Rule.Rates[1:], fast):
		return 0
	}
	return float64(credit)
}

// creditTTL is how long the owner keeps credit for a lender that is silent. The lender voids it within TTL, with the
// first tick after which the next one would be too late; and that tick may itself be late by half a TTL before the node
// finds that it was paused.
func (e *Engine) creditTTL() int64 { return e.ttl + e.ttl/2 }

// wanted is a lender's demand in tokens per nanosecond, 0 once it has gone quiet.
func (e *Engine) wanted(x *entry, now int64) float64 {
	if now-x.seen > 5*e.tick/2 {
		return 0
	}
	return x.demand
}

// refuses says that somebody else holds a denial: what is left is for those who want it.
func (l *ledger) refuses(but *entry, now int64) bool {
	for _, y := range l.entries {
		if y != but && y.refused > 0 && now <= y.quietUntil {
			return true
		}
	}
	return false
}

// grantTo grants a lender what its requests wait for, if the pool has as much. In mode hybrid it adds spare credit.
func (e *Engine) grantTo(l *ledger, x *entry, m *report, now int64) {
	level := l.level(now)
	if level < 1 {
		return
	}
	var need float64
	if want := float64(m.want - x.g); m.want > 0 && want > 0 {
		switch least := float64(m.least - x.g); {
		case want <= level:
			need = want
		case least <= level:
			// Not enough for all who wait: what is there, rather than what the first of them needs.
			need = level
		}
	}
	waiting := max(0, float64(m.want-m.c-m.r))
	need += max(0, e.spare(l, x, m, level-need, now)-max(0, float64(x.out())+need-waiting))
	if g := math.Floor(min(need, level)); g >= 1 {
		x.g += int64(g)
		l.spend(g)
	}
}

// spare is how much credit a lender may hold that no request waits for: what it uses in two ticks, or a little while
// the pool is more than half full. It is at most what refills in a second, because credit is lost with a node that
// dies. So a limit of 1000 a day gives none. A node that does not use the key gets none either.
func (e *Engine) spare(l *ledger, x *entry, m *report, level float64, now int64) float64 {
	if l.limit.spec.Mode != Hybrid || m.want == 0 && x.used == 0 || now < l.recallUntil {
		return 0
	}
	spare, mine, all := 0.0, e.wanted(x, now), 0.0
	for _, y := range l.entries {
		if y != x && now < y.putOffUntil { // that lender waits for all credit to come back
			return 0
		}
		all += e.wanted(y, now)
	}
	if mine > 0 {
		spare = min(mine*float64(2*e.tick), level*mine/all)
	}
	if !l.refuses(x, now) {
		spare = max(spare, min(level-l.burst()/2, max(1, float64(l.limit.spec.Burst)/float64(4*max(1, e.k)))))
	}
	return min(spare, l.limit.mostSpare())
}

// mostSpare is what refills in a second, by the slowest rate. Permits do not refill, and their credit is never lost.
func (l *Limit) mostSpare() float64 {
	if l.spec.permits() {
		return float64(l.spec.Burst)
	}
	perNs := l.perNs
	if l.spec.Rule != nil {
		for _, r := range l.spec.Rule.Rates {
			perNs = min(perNs, float64(r.Count)/float64(max(1, r.Per)))
		}
	}
	return perNs*1e9 + 1e-9
}
