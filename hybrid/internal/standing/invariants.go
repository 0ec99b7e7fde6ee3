package standing

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/budget"
)

// Audit checks that no account can spend more than its owner reserves for it, and adds the accounts to the recount.
func (t *Table) Audit(recount *budget.Recount) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	nodes := t.routes.Load().nodes
	for a := range t.accounts {
		recount.Add(budget.Credit, accountSize(a.key))
		if most := a.policy.Allowance(nodes); a.ceiling.Load()-a.confirmed > most {
			return fmt.Errorf("%q may spend %d unconfirmed tokens, but the allowance of one in %d nodes is %d",
				a.key, a.ceiling.Load()-a.confirmed, nodes, most)
		}
		if !a.isClosed() && a.link.near[a.hash] {
			return fmt.Errorf("%q has an allowance, although its owner has reported a low balance", a.key)
		}
	}
	return nil
}
