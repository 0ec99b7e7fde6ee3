package hybrid

import (
	"errors"

	"github.com/jatah-io/jatah/internal/lib/budget"
)

// checkInvariants audits the whole state of the engine, in time proportional to its partitions and keys. Nothing else
// may use the engine meanwhile, so it is for simulations. It checks that no node can spend more than its escrow, that
// roles and lease follow the membership view, and that the memory accounts equal a recount.
func (e *Engine) checkInvariants() error {
	var recount budget.Recount
	err := errors.Join(
		e.members.Audit(e.Now()),
		e.owner.Audit(&recount),
		e.split.Audit(&recount),
		e.lowBalance.Audit(&recount),
		e.allowances.Audit(&recount),
		e.grants.Audit(&recount),
	)
	if err != nil {
		return err
	}
	e.failover.Recount(&recount)
	e.stats.Denials.Recount(&recount)
	e.permits.Recount(&recount)
	// Compare only the accounts that can be recounted. Overrides are held outside the engine, and the garbage collector
	// decides when definitions are released.
	return e.budget.Audit(&recount,
		budget.Records, budget.Owned, budget.Backups, budget.Escrow, budget.Permits, budget.Denials)
}
