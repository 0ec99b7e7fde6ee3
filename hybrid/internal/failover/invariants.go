package failover

import (
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/budget"
)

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

// Unreported returns the tokens in a key's backlog that no owner has confirmed. For as long as that backlog lasts, and
// with it the key's share, id is the same value. It is nil if the key has no backlog.
func (t *Table) Unreported(r *owner.Request) (tokens int64, id any) {
	p := t.lock(r.Partition)
	defer p.mu.Unlock()
	if pending := p.backlogs[nameOf(r)]; pending != nil {
		tokens, id = pending.unconfirmed(), pending
	}
	return tokens, id
}
