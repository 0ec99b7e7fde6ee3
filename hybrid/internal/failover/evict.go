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
		p := t.lock(int(t.turn.Add(1) % uint32(len(t.parts))))
		balances, _ := p.balances.Sweep(now, nil)
		acting, _ := p.acting.Sweep(now, nil)
		due, rejected := min(len(p.due.backlogs), most), min(len(p.rejected.backlogs), most)
		p.mu.Unlock()
		dropped += t.sweepQueue(p, &p.due, due, now) + t.sweepQueue(p, &p.rejected, rejected, now)
		most -= balances + acting + due + rejected
	}
	return dropped
}

// sweepQueue examines the next n backlogs of one of a partition's queues, in batches, and drops the obsolete ones.
func (t *Table) sweepQueue(p *partition, q *queue, n int, now clock.Instant) (dropped int) {
	for ; n > 0; n -= sweepBatch {
		dropped += t.sweepBacklogs(p, q, min(n, sweepBatch), now)
	}
	return dropped
}

// sweepBacklogs is one batch of sweepQueue. A backlog whose replay is in flight is in no queue, so Replayed always
// finds it.
func (t *Table) sweepBacklogs(p *partition, q *queue, n int, now clock.Instant) (dropped int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; n > 0 && len(q.backlogs) > 0; n-- {
		if q.swept >= len(q.backlogs) {
			q.swept = 0
		}
		pending := q.backlogs[q.swept]
		//jatah:mutant refilled-backlog-is-evicted
		if !pending.isObsolete(now) {
			q.swept++
			continue
		}
		last := len(q.backlogs) - 1
		q.backlogs[q.swept] = q.backlogs[last]
		q.backlogs[last] = nil
		q.backlogs = q.backlogs[:last]
		t.drop(p, pending)
		dropped++
	}
	return dropped
}

// isObsolete reports whether the key has refilled, as far as this node knows, and the owner needs none of the deferred
// requests any more. The share refills more slowly than the key, and must be full too, because a new one would be.
func (pending *backlog) isObsolete(now clock.Instant) bool {
	meter, s := pending.policy.Meter, &pending.share
	switch {
	//jatah:mutant backlog-outlasts-its-permits
	case now < max(pending.since, pending.knownFullAt, pending.deferredUntil):
		return false
	//jatah:mutant backlog-outlasts-usage-of-its-share
	case s.meter != nil && s.meter.Reset(s.state, now) > 0:
		return false
	//jatah:mutant backlog-outlasts-its-tokens
	case meter.Reset(pending.state, now) > 0:
		return false
	case meter.SetsAside(pending.state, now): // the owner must learn of that usage too
		return false
	//jatah:mutant backlog-outlasts-known-usage
	case pending.knownFullAt == 0 || !meter.Linear():
		return true
	}
	// A bucket refills the backlog only after the usage that the owner knew of.
	return meter.Reset(meter.Charge(bucket.State{}, pending.knownFullAt, pending.tokens), now) == 0
}

// lifetime returns how long a deferred request can matter: until its permit has expired, or its take has refilled.
func lifetime(r *owner.Request) time.Duration {
	if r.Policy.Permits {
		return owner.As[owner.PermitArgs](r.Args).TTL
	}
	return max(r.Policy.Meter.Retention(), owner.As[owner.RefundArgs](r.Args).ResetAfter)
}

// after returns now plus d, without overflow.
func after(now clock.Instant, d time.Duration) clock.Instant { return now.Add(min(d, math.MaxInt64/2)) }
