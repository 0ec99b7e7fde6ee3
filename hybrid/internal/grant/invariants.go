package grant

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/lib/budget"
)

// Audit checks that no entry has more tokens than were granted, and adds the entries to the recount.
func (c *Cache) Audit(recount *budget.Recount) error {
	for _, e := range c.Entries() {
		recount.Add(budget.Escrow, size(e.Key))
		if n := e.Unconfirmed(); n < 0 {
			return fmt.Errorf("%q can spend %d tokens of its grant a second time", e.Key, -n)
		}
	}
	return nil
}
