package replica

import (
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/invariant"
)

// AssertLeaseholder asserts that this node may decide for a key at the time now. The caller has locked p with Lock.
// It owns the partition, the former owner has stopped deciding for the key, and its lease runs.
func (s *Store) AssertLeaseholder(p *Partition, now int64, table, key string) {
	if s.alone() {
		return
	}
	if !p.state.owns() {
		invariant.Violated("deciding for partition %d, which belongs to %q", p.id, p.owner.Name)
	}
	if !p.state.handedOver() && !p.fetches.has(table, key) {
		invariant.Violated("deciding for partition %d before its handoff from %q", p.id, p.fetches.source)
	}
	// Another goroutine may have revoked the lease since the caller checked it. A new view waits for the lock.
	if end := max(p.leaseAtLock, s.leaseEnd.Load()); now >= end {
		invariant.Violated("deciding for partition %d at %d, but the lease ended at %d", p.id, now, end)
	}
}

// Recount adds the records to the recount, under the part that the role of their partition calls for.
func (s *Store) Recount(recount *budget.Recount) {
	s.each(func(p *Partition) {
		switch {
		case s.alone():
			p.Recount(recount, budget.Records)
		case p.state.owns():
			p.Recount(recount, budget.Owned)
		default:
			p.Recount(recount, budget.Backups)
		}
	})
}
