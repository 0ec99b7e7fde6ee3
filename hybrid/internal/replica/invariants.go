package replica

import (
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/invariant"
)

// AssertLeaseholder asserts that this node may decide for a key at the time now: the node owns the partition, the
// former owner has stopped deciding for the key, and the node's lease has not expired. The caller has locked p with
// Lock.
func (s *Store) AssertLeaseholder(p *Partition, now clock.Instant, table, key string) {
	if s.alone() {
		return
	}
	if !p.state.owns() {
		invariant.Violated("deciding for partition %d, which belongs to %q", p.id, p.owner.Name)
	}
	if !p.state.handedOver() && !p.fetches.has(table, key) {
		invariant.Violated("deciding for partition %d before its handoff from %q", p.id, p.fetches.source)
	}
	// The lease as it was when p was locked counts too, because another goroutine may have revoked the lease since the
	// caller checked it. The decision is still safe then: a new view cannot move the partition until p is unlocked.
	if end := max(p.leaseAtLock, s.leaseEnd.Load()); now >= end {
		invariant.Violated("deciding for partition %d at %d, but the lease ended at %d", p.id, now, end)
	}
}

// Recount adds the memory of all records to recount, which the audit compares with the memory accounts. The records of
// a partition count as owned or as backups, depending on this node's role in it.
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
