package keytable

import "github.com/jatah-io/jatah/internal/lib/budget"

// Recount adds what the table holds to a part of the recount. It does not rely on the table's own counters.
func (t *Table) Recount(recount *budget.Recount, part budget.Part) {
	recount.Add(part, t.allocated())
	for range t.entries {
		recount.AddKey(part)
	}
}
