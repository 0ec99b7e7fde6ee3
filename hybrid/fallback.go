package hybrid

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// fallback is what a node keeps of a key while it decides without the key's owner, for FallbackShare.
type fallback struct {
	share bucket.Meter // the node's own bucket: one k-th of the limit. Nil: the owner has answered since
	k     int
	first float64 // the most that the first request may cost
	taken int64   // from share

	// The debt is in the account's counters. owed is the same debt on a meter of the whole limit, where it refills.
	owed  bucket.Meter
	since int64 // own clock
}

const (
	// pairPatience is how long one of two members goes without a lease before it uses the whole limit.
	// It cannot tell a dead host from a cut, and hosts die more often than links.
	pairPatience = int64(3 * time.Second)
	// ownerBackIn is the wait that a denial names if only the silence of the owner stands in the way.
	ownerBackIn = time.Second
)

// fall decides a request by fallback: its ask has timed out, or the owner is unavailable.
func (e *Engine) fall(a *account, cost, now int64) Decision {
	s := &a.limit.spec
	d := a.decision(false, SourceShare, now)
	d.RetryAfter = e.cfg.Tick
	switch {
	case cost == 0:
		d.OK, d.Source, d.Err = true, SourceLocal, ErrUnreachable
		return d
	case s.Fallback == FallbackAllow:
		d.OK, d.Source, d.MaxExcess = true, SourceAllow, math.MaxInt64
	case s.Fallback == FallbackWait || !e.started:
		d.Source, d.Err = SourceDeny, ErrUndecided
	case s.Fallback == FallbackDeny:
		d.Source = SourceDeny
	case s.permits():
		e.fallOnPermits(a, &d, cost, now)
	default:
		e.fallOnShare(a, &d, cost, now)
	}
	if d.OK {
		d.RetryAfter = 0
	}
	if d.OK && (d.Source == SourceShare || s.permits()) {
		a.gain(-cost)
		e.activate(a)
	}
	return d
}

// sharers is the number of nodes among which the fallback divides a limit.
func (e *Engine) sharers(now int64) int {
	k := e.k
	if !e.listed(e.status.Table) {
		k++
	}
	if k == 2 && e.withoutLease(now) >= pairPatience && e.off&rulePair == 0 {
		return 1
	}
	return k
}

// fallOnShare decides from the node's own bucket. A request that is too dear for that bucket passes if it is the
// first one and the key had room for it, or if the bucket is full. The bucket is in debt then.
func (e *Engine) fallOnShare(a *account, d *Decision, cost, now int64) {
	d.MaxExcess += a.limit.spec.Burst
	if wait := a.leastWait(cost, now); wait > 0 {
		d.RetryAfter = wait
		return
	}
	f, c := e.fallbackOf(a, now), float64(cost)
	if f == nil || e.off&ruleShare != 0 {
		return
	}
	if d.OK = c <= f.share.Free() || f.taken == 0 && c <= f.first || f.share.Fresh(); d.OK {
		f.taken += cost
		f.share.Use(c, 0)
		f.owed.Use(max(0, c-float64(max(0, a.left()))), 0)
		if q, ok := f.share.(bucket.Delayer); ok {
			d.Delay = q.Delay()
		}
	} else {
		d.RetryAfter = max(1, min(f.share.Wait(c), f.share.Reset(), ownerBackIn))
	}
	d.Remaining, d.ResetAfter = int64(max(0, f.share.Free())), f.share.Reset()
}

// fallbackOf brings the account's fallback to now, and makes it if there is none. Nil: the limit has no meter.
func (e *Engine) fallbackOf(a *account, now int64) *fallback {
	alg, k, wall := a.limit.algorithm(), e.sharers(now), e.wall(now)
	if alg == nil {
		return nil
	}
	f := a.fallback
	if f == nil {
		f = &fallback{owed: alg.New(), since: now}
		f.owed.Advance(wall, 1, 0)
		f.owed.Use(float64(max(0, -a.left())), 0)
		a.fallback = f
	}
	f.owed.Advance(wall, 1, 0)
	if f.share != nil && (k > 1 || f.k == 1) {
		f.share.Advance(wall, 1/float64(k), 0)
		return f
	}
	burst := float64(a.limit.spec.Burst)
	f.share, f.k, f.taken = alg.New(), k, 0
	f.first = a.lastBalance(alg, now) - min(float64(max(0, -a.left())), max(0, burst-f.owed.Free()))
	if f.share.Advance(wall, 1/float64(k), 0); f.first < burst {
		f.share.Use(max(0, f.share.Free()-max(0, f.first)/float64(k)), 0)
	}
	return f
}

// lastBalance is what the key had when its owner spoke last, with the refill since. Without news the key is full.
func (a *account) lastBalance(alg *bucket.Algorithm, now int64) float64 {
	l, at := a.limit, a.moment.Load()
	if !a.heard || l.alg != nil && now-at >= a.waits.reset && a.outAll == 0 {
		return float64(l.spec.Burst)
	}
	m := alg.New()
	m.Advance(l.e.wall(at), 1, 0)
	m.Use(max(0, float64(l.spec.Burst)-a.knownFree()), 0)
	m.Advance(l.e.wall(now), 1, 0)
	return m.Free()
}

// knownFree is the balance that the owner told last, with the credit that may be unspent.
func (a *account) knownFree() float64 {
	free := a.known + float64(a.unspentOut())
	if a.planned != nil {
		free += float64(a.limit.spec.Burst - a.planned.spec.Burst)
	}
	return free
}

// unspentOut is the credit that was out when the owner spoke last, less what this node has spent of it since.
func (a *account) unspentOut() int64 {
	return max(0, a.outAll-max(0, min(a.counters().c, a.g-a.r)-a.ack.c))
}

// leastWait is how long a cost must wait even if the owner answers, by the balance that the owner told last.
func (a *account) leastWait(cost, now int64) time.Duration {
	short := float64(cost-min(0, a.left())) - a.knownFree()
	if !a.heard || short <= 0 {
		return 0
	}
	age := time.Duration(now - a.moment.Load())
	if a.limit.alg != nil {
		return wait(a.waits.next) - age
	}
	return a.limit.fill(short) - age
}

// redefineFallback lets the fallback of a key go on under other amounts, with what was used.
func (a *account) redefineFallback(convert func(bucket.Meter, *bucket.Algorithm) bucket.Meter) {
	f, alg := a.fallback, a.limit.algorithm()
	if f == nil || alg == nil {
		a.fallback = nil
		return
	}
	if f.owed = convert(f.owed, alg); f.share != nil {
		f.share = convert(f.share, alg)
	}
}

// debt tells the owner how old the tokens are that a node let in by fallback.
type debt struct {
	age   int64   // of the first of them, ns; 0: there are none
	fresh float64 // how many would not have refilled yet, even if nobody else had used the key
	state []byte  // the same for each rate, as a meter, if the rule has several
}

func (a *account) debt(now int64) debt {
	f := a.fallback
	if f == nil || a.left() >= 0 {
		return debt{}
	}
	f.owed.Advance(a.limit.e.wall(now), 1, 0)
	d := debt{age: max(1, now-f.since), fresh: bound(max(0, bucket.Taken(f.owed)))}
	if r := a.limit.spec.Rule; r != nil && len(r.Rates) > 1 {
		d.state = bucket.Coarse(f.owed, minState/18).State(nil)
	}
	return d
}

// charge takes n tokens that a node spent beyond its credit. What would have refilled by now is not charged.
// Otherwise a user within the limit would pay for a long cut all at once, and be refused.
func (l *ledger) charge(n float64, d debt, now int64) {
	switch {
	case d.age == 0 || l.limit.e.off&ruleRefilled != 0:
	case l.m == nil:
		unused := float64(max(0, l.fullAt-(now-d.age))) * l.limit.perNs // refill that a full pool may have lost
		n = max(min(n, d.fresh), n-unused)
	default:
		if owed := l.limit.alg.New(); len(d.state) > 0 && owed.Load(d.state, l.limit.e.wall(now)) == nil {
			bucket.UseOf(l.m, owed, max(0, d.fresh-n), l.outstanding())
			l.spent += min(n, d.fresh)
			return
		}
		n = min(n, d.fresh)
	}
	l.spend(n)
}
