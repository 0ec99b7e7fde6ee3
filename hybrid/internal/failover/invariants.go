package failover

import "github.com/jatah-io/jatah/internal/lib/budget"

// Recount adds the backlogs, the balances and the acting owner's buckets to the recount.
func (t *Table) Recount(recount *budget.Recount) {
	for i := range t.parts {
		p := t.lock(i)
		for _, pending := range p.backlogs {
			recount.Add(budget.Escrow, size(pending.key))
		}
		p.balances.Recount(recount, budget.Escrow)
		p.acting.Recount(recount, budget.Escrow)
		p.mu.Unlock()
	}
}
