package inspector

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// peekDebts returns the debts, in tokens, of the parents that guarantees keep in debt.
//
// A busy parent is slightly in debt much of the time, so only a debt of more than one burst or one period's refill
// counts.
func (in *Inspector) peekDebts(ctx context.Context) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	debts, seen := map[string]int64{}, map[string]bool{}
	for _, child := range in.parts.Engine.Limits.Specs() {
		parent, ok := in.parts.Engine.Limits.Lookup(child.Parent)
		if !ok || !child.HasGuarantee() || seen[child.Parent] {
			continue
		}
		seen[child.Parent] = true
		state, _, err := hybrid.Peek(ctx, parent, child.Parent, 0)
		if debt := -int64(state.Balance); err == nil && debt > max(state.Burst, parent.Current().Rate.Count) {
			debts[child.Parent] = debt
		}
	}
	return debts
}

func (w *review) checkDebts() {
	for _, name := range slices.Sorted(maps.Keys(w.debts)) {
		w.problem("debt", nil,
			fmt.Sprintf("The limit %s is %d tokens in debt, so no key can borrow from it.", name, w.debts[name]),
			"The guarantees in use, or their bursts, add up to more than it allows. Raise it, or lower guaranteed.")
	}
}
