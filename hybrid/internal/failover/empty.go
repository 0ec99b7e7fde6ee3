package failover

import (
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// OnlyShareDenies reports whether a take that [Table.Take] has just denied may well be within the key's limit. That is
// so if the share is a fraction of the limit, and neither the known balance nor this node's own takes exhaust the key.
func (t *Table) OnlyShareDenies(r *owner.Request, b Balance, now clock.Instant) bool {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	pending := p.backlogs[nameOf(r)]
	if pending == nil || pending.share.meter == nil {
		return false
	}
	whole := pending.policy.Meter
	exhausted := pending.denial(r, b, now).RetryAfter > 0 || whole.Wait(pending.state, now, r.Tokens) > 0
	return pending.share.meter != whole && !exhausted
}
