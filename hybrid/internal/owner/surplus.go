package owner

import "time"

// A node that starts late brings its state file, and the owner merges the use in that file into the key (merge.go).
// A reset or a refund that came in between was meant for that use too. So the record remembers both for a while.

// reset makes the key full, and notes the time.
func (k *key) reset() {
	if wait := k.policy.Rule.Reset(k.state, k.now); wait > 0 {
		k.markReset(k.after(wait))
	}
	k.state.Data = k.state.Data[:0]
	k.dropHeld()
	k.resetAt = k.now
	k.changed = true
	k.surplus = surplus{}
	k.awaitFiles()
}

// awaitFiles keeps the record for as long as the use in a state file may count.
func (k *key) awaitFiles() {
	if k.owner.saves && !k.owner.budget.Tight() {
		k.record.Expires = max(k.record.Expires, k.after(k.policy.Rule.Memory()))
	}
}

// surplus is the tokens of refunds that found no use to undo.
type surplus struct {
	tokens int64
	since  int64 // the time of the first of these refunds
}

// refundUnnamed refunds n tokens without naming their take. It keeps the surplus.
func (k *key) refundUnnamed(n int64) {
	rule := k.policy.Rule
	used := max(0, k.unreserved())
	extra := min(n, rule.Limit()) - used
	k.refundUnreserved(n)
	if extra <= 0 || !k.owner.saves {
		return
	}
	outdated := time.Duration(k.now-k.surplus.since) > rule.Memory()
	if k.surplus.tokens == 0 || outdated {
		k.surplus = surplus{since: k.now}
	}
	k.surplus.tokens += min(extra, rule.Limit()-k.surplus.tokens)
	k.awaitFiles()
}

// passSurplus refunds k's surplus to another record of the same key, which was last changed at the time updated.
// It returns how many tokens it has refunded. That is never more than most.
func (k *key) passSurplus(to *key, updated, most int64) int64 {
	n := min(k.surplus.tokens, most)
	olderThanRefunds := updated < k.surplus.since
	if n <= 0 || k.policy.Permits || !olderThanRefunds {
		return 0
	}
	before := to.remaining()
	to.refundUnreserved(n)
	given := to.remaining() - before
	k.surplus.tokens -= given
	return given
}
