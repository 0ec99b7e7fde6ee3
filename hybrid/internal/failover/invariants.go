package failover

import "github.com/jatah-io/jatah/internal/budget"

// Recount adds the debts, the local shares and the acting owner's balances to the recount.
func (t *Table) Recount(recount *budget.Recount) {
	for i := range t.parts {
		p := t.lock(i)
		for _, owing := range p.debts {
			recount.Add(budget.Credit, size(owing.key))
		}
		p.balances.Recount(recount, budget.Credit)
		p.pools.Recount(recount, budget.Credit)
		p.mu.Unlock()
	}
}
