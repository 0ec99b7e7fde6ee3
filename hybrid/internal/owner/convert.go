package owner

import (
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
)

// convert brings the key under another policy, which may be nil. Keys are converted at their next use, so a change of
// a limit need not look at any key.
func (k *key) convert(to *Policy) {
	from := k.policy
	if to == nil || to.Text == from.Text {
		return
	}
	switch {
	case from.Permits != to.Permits: // tokens are not permits, so the key begins anew
		k.state.Data = k.state.Data[:0]
		k.permits = k.permits[:0]
		k.grants = k.grants[:0]
		k.clearReservations()
	case to.Permits: // held permits stay
	default:
		k.state = k.convertedState(from, to)
	}
	k.idle = 0
	k.policy = to
	k.changed = true
	k.record.Updated = max(k.record.Updated, to.Since)
	k.recallAll() // the new policy may allow less than nodes hold
}

// peekedUnderAmounts says that a request only asks how the key would stand under the other amounts that it brings.
func (k *key) peeksUnderOtherQuota(r *Request) bool {
	return r.Op == Peek && r.Policy.Quota.Source == quota.Requested && r.Policy.Quota != k.policy.Quota
}

// viewUnder returns a copy of the key under another plan, only to describe it. The key itself must stay as it is.
// Otherwise a caller who may only look could refill it with a fast rate.
func (k *key) viewUnder(p *Policy) *key {
	view := *k
	view.state.Data = slices.Clone(k.state.Data)
	view.state = view.convertedState(k.policy, p)
	view.policy = p
	return &view
}

// convertedState returns the key's tokens under another policy. The old rate holds until the moment of the change.
//
// Only a new definition on this node caps the usage. Callers can switch quotas back and forth, and so can other nodes
// whose definitions differ. A cap would then refill the key each time.
func (k *key) convertedState(from, to *Policy) bucket.State {
	redefined := from.Quota == to.Quota && !to.parsed
	at := k.now
	if redefined { // a node's first definition holds since its start
		at = min(k.now, max(to.Since, k.owner.cfg.Started, k.record.Updated))
	}
	return to.Rule.Convert(k.state, at, from.Rule, !redefined)
}
