package failover

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// sweepBatch bounds the backlogs that are examined under one lock, because takes wait for it.
const sweepBatch = 256

// Evict drops the balances and backlogs of keys that have refilled, and the acting owner's expired buckets. It examines
// roughly the given number of entries at most, and spreads a pass over the given number of calls. It returns the number
// of backlogs that it has dropped.
func (t *Table) Evict(now clock.Instant, most, calls int) (dropped int) {
	for n := 0; n*calls < len(t.parts) && most > 0; n++ {
		partition := int(t.turn.Add(1) % uint32(len(t.parts)))
		p := t.lock(partition)
		balances, _ := p.balances.Sweep(now, nil)
		acting, _ := p.acting.Sweep(now, nil)
		backlogs := min(len(p.due), most)
		p.mu.Unlock()
		for left := backlogs; left > 0; left -= sweepBatch {
			dropped += t.sweepBacklogs(partition, min(left, sweepBatch), now)
		}
		most -= balances + acting + backlogs
	}
	return dropped
}

// sweepBacklogs examines the next n backlogs of a partition, and drops the obsolete ones. One whose replay is in flight
// is not in the queue, so Replayed always finds it.
func (t *Table) sweepBacklogs(partition, n int, now clock.Instant) (dropped int) {
	p := t.lock(partition)
	defer p.mu.Unlock()
	for ; n > 0 && len(p.due) > 0; n-- {
		if p.swept >= len(p.due) {
			p.swept = 0
		}
		pending := p.due[p.swept]
		//jatah:mutant refilled-backlog-is-evicted
		if !pending.isObsolete(now) {
			p.swept++
			continue
		}
		last := len(p.due) - 1
		p.due[p.swept] = p.due[last]
		p.due[last] = nil
		p.due = p.due[:last]
		t.drop(p, pending)
		dropped++
	}
	return dropped
}

// isObsolete reports whether the key has refilled, as far as this node knows, and the owner needs none of the deferred
// requests any more. The share refills more slowly than the key, and must be full too, because a new one would be.
func (pending *backlog) isObsolete(now clock.Instant) bool {
	rule, s := pending.policy.Rule, &pending.share
	switch {
	//jatah:mutant backlog-outlasts-its-permits
	case now < max(pending.since, pending.knownFullAt, pending.deferredUntil):
		return false
	//jatah:mutant backlog-outlasts-usage-of-its-share
	case s.rule != nil && s.rule.Reset(s.state, now) > 0:
		return false
	//jatah:mutant backlog-outlasts-its-tokens
	case rule.Reset(pending.state, now) > 0:
		return false
	case rule.SetsAside(pending.state, now): // the owner must learn of that usage too
		return false
	//jatah:mutant backlog-outlasts-known-usage
	case pending.knownFullAt == 0 || !rule.Linear():
		return true
	}
	// A bucket refills the backlog only after the usage that the owner knew of.
	return rule.Reset(rule.Charge(bucket.State{}, pending.knownFullAt, pending.tokens), now) == 0
}

// lifetime returns how long a deferred request can matter: until its permit has expired, or its take has refilled.
func lifetime(r *owner.Request) time.Duration {
	if r.Policy.Permits {
		return owner.As[owner.PermitArgs](r.Args).TTL
	}
	return max(r.Policy.Rule.Retention(), owner.As[owner.RefundArgs](r.Args).ResetAfter)
}

// after returns now plus d, without overflow.
func after(now clock.Instant, d time.Duration) clock.Instant { return now.Add(min(d, math.MaxInt64/2)) }
