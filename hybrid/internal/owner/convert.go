package owner

import (
	"slices"

	"github.com/jatah-io/jatah/bucket"
)

// isUnder says that the key has this policy, and has missed none of its changes.
func (k *key) isUnder(p *Policy) bool { return p == k.policy && p.Since <= k.record.Updated }

// convert brings the key under another policy. So a change of a limit need not look at any key.
// The key goes through each change that it has missed. to may be nil.
func (k *key) convert(to *Policy) {
	if to == nil || k.isUnder(to) {
		return
	}
	for i := range to.earlier {
		step := &to.earlier[i]
		missed := step.Since > k.record.Updated
		if missed && step.Plan == k.policy.Plan {
			k.convert(step)
		}
	}
	from := k.policy
	if to.Text == from.Text {
		return
	}
	switch {
	case from.Permits != to.Permits: // tokens are not permits, so the key begins anew
		k.state.Data = k.state.Data[:0]
		k.permits = k.permits[:0]
		k.grants = k.grants[:0]
		k.forgetReservations()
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
func (k *key) peekedUnderAmounts(r *Request) bool {
	return r.Op == Peek && HasAmounts(r.Policy.Plan) && r.Policy.Plan != k.policy.Plan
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
func (k *key) convertedState(from, to *Policy) bucket.State {
	if from.Plan != to.Plan {
		return to.Rule.Convert(k.state, k.now, from.Rule, true)
	}
	if to.Since != 0 { // this node has seen the change
		at := min(k.now, max(to.Since, k.record.Updated))
		return to.Rule.Convert(k.state, at, from.Rule, false)
	}
	fromAnotherMember := len(k.versions) > 0 && !k.owner.Restored.Load()
	if fromAnotherMember { // the limit changed before this member came. When is not known, so the faster rate counts.
		at := k.now
		if to.Rule.PerSecond() > from.Rule.PerSecond() {
			at = k.record.Updated
		}
		return to.Rule.Convert(k.state, at, from.Rule, false)
	}
	// The record may come from a state file. Used tokens stay used, but a lower burst makes no debt.
	debt := min(0, from.Rule.Remaining(k.state, k.now))
	state := to.Rule.Convert(k.state, k.now, from.Rule, true)
	newDebt := debt - to.Rule.Remaining(state, k.now)
	if newDebt > 0 && to.Rule.Linear() {
		state = to.Rule.Refund(state, k.now, newDebt, bucket.Taken{})
	}
	return state
}
