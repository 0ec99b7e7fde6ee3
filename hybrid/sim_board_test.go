package hybrid_test

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/model"
)

// This file is the section "Hourly and daily quotas" of docs/how-to/local-decisions.md, for the checker.

const (
	busyLag, idleLag = 700 * ms, 2100 * ms
	// idleAfter is how long a node keeps asking for posts after it has spent an allowance.
	idleAfter = 6 * sec
)

// noteAllowancesInUse notes when each node has spent an allowance of a slow quota. It leaves out the keys for which a
// local decision may have been that of a grant.
func (s *simulation) noteAllowancesInUse() {
	s.inUse = map[*simNode][]time.Duration{}
	for _, k := range s.keys {
		for _, op := range k.history {
			d := op.result
			isEscrow := op.kind == checker.Take && op.hasRemaining && d.OK && d.Source == model.SourceLocal && d.AsOf != 0
			if isEscrow && k.limit.policy.Slow && k.largestGrant() == 0 {
				s.inUse[op.node] = append(s.inUse[op.node], op.done)
			}
		}
	}
}

// lagOf returns for how long usage may be missing from the balance that an operation shows, or 0 if there is no bound.
// There is none on a full board.
func (h *chronicle) lagOf(op *operation) time.Duration {
	k := h.k
	mayBeFull := h.has("small low-balance set") || h.has("full memory")
	isSlow := k.limit.policy.Slow && owner.SupportsAllowance(k.limit.policy.Meter)
	if !isSlow || k.limit.Mode == Split || k.varies() || op.result.Guessed || mayBeFull {
		return 0
	}
	keptBusy := func(at time.Duration) bool { return op.sent-idleAfter < at && at < op.sent-busyLag }
	lag := idleLag
	if slices.ContainsFunc(h.inUse[op.node], keptBusy) && k.largestGrant() == 0 {
		lag = busyLag
	}
	return lag + 2*h.roundTrip() // one for the delta, and one for the post
}
