package failover

import (
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Import queues an import for the key's owner, and lowers the balance b, from which the fallback decides, to what the
// import leaves. It returns false if memory is full.
//
// The import is replayed before the tokens of the backlog, or it would absorb those that are admitted after it. The
// caller's count includes the tokens that are in the backlog already, so they are deducted from the import.
func (t *Table) Import(r *owner.Request, usage bucket.Imported, b Balance, now clock.Instant) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	pending := t.backlog(p, r, now)
	if pending == nil {
		return false
	}
	limit := r.Policy.Meter.Limit()
	usage.Used -= max(0, limit-pending.policy.Meter.Remaining(pending.state, now))
	if c := pending.correct(); usage.Used > c.imported.Used || usage.ResetAt > c.imported.ResetAt {
		c.imported = bucket.Imported{Used: max(0, usage.Used), ResetAt: usage.ResetAt}
	}
	pending.deferredUntil = max(pending.deferredUntil, usage.ResetAt)
	if usage.Used > limit-b.Remaining(now) {
		p.putBalance(r, usage.Used, usage.ResetAt.Sub(now), now, usage.ResetAt, true)
		pending.share = share{} // the next take begins a new one from that balance
	}
	return true
}

// TakeTokens removes the tokens from the backlogs of a partition, and returns them as replays.
func (t *Table) TakeTokens(partition int) (replays []owner.Request) {
	p := t.lock(partition)
	defer p.mu.Unlock()
	for _, pending := range p.backlogs {
		if pending.tokens > 0 {
			replays = append(replays, pending.takeReplay(partition))
		}
	}
	return replays
}
