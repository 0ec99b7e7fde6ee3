package owner

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/invariant"
)

// A charge, a debt or a smaller quota can leave a key with fewer tokens than are in escrow, and the owner then recalls
// them. The invariant therefore covers only the owner's own choices: it neither grants nor admits a token in escrow.

// assertAdmission checks a decision on tokens.
func (k *key) assertAdmission(r *Request, d *Decision) {
	takes := r.Op.Has(TakesTokens) && r.N > 0
	if !takes || d.Status != OK || d.Duplicate {
		return
	}
	// The reserve does not bind a request whose own policy has no allowances: see withholdReserve.
	hasEscrow := k.outstanding() > 0 || k.withheld > 0
	if hasEscrow && (r.Policy.HasAllowance || k.withheld == 0) {
		k.assertEscrowCovered("a take", r.N)
	}
}

// assertEscrowCovered checks that the key still has the tokens that are in escrow.
func (k *key) assertEscrowCovered(what string, n int64) {
	if k.outstanding()+k.withheld > k.remaining() {
		invariant.Violated("after %s of %d, a key has %d tokens left for grants of %d and a reserve of %d",
			what, n, k.remaining(), k.outstanding(), k.withheld)
	}
}

// Audit checks the cells, and adds them and the records to the recount.
func (o *Owner) Audit(recount *budget.Recount) error {
	for i := range o.cells.byPartition {
		if o.cells.byPartition[i].Empty() {
			continue
		}
		if err := o.auditCells(i, recount); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	o.Store.Recount(recount)
	return nil
}

// auditCells checks that only an open partition has cells. Owner.Take relies on that, as it reads only cell and lease.
func (o *Owner) auditCells(partition int, recount *budget.Recount) error {
	p, _ := o.Store.Lock(partition, 0)
	defer p.Unlock()
	if !p.IsOpen() {
		return errors.New("it is closed, but has cells")
	}
	for c := range o.cells.byPartition[partition].All {
		recount.Add(budget.Escrow, cellSize(c.key))
	}
	return nil
}
