package jatah

import (
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// Decision is the answer to one request. Let the request pass only if OK is true. A denial by the limit has no Err.
// A request that could not be decided has one. Most programs need these fields:
//
//	OK         bool          // the request may pass
//	Remaining  int64         // whole tokens that the key has left, as far as this node knows
//	RetryAfter time.Duration // the shortest wait after which a denied request can pass; may be Never
//	ResetAfter time.Duration // the time until the key is full again
//	Err        error         // why the request could not be decided
//
// [hybrid.Decision] describes all fields. A Decision prints as a phrase, such as "denied, retry after 600ms".
type Decision = hybrid.Decision

// Source says how a decision was made. It prints as local, owner, share, deny or allow.
type Source = hybrid.Source

// The sources of a decision.
const (
	SourceLocal = hybrid.SourceLocal // this node decided in its memory; in mode Hybrid also as the key's owner
	SourceOwner = hybrid.SourceOwner // the key's owner decided this request
	SourceShare = hybrid.SourceShare // the owner is silent, and FallbackShare decided, here or at a stand-in
	SourceDeny  = hybrid.SourceDeny  // the owner is silent, and FallbackDeny or FallbackWait refused
	SourceAllow = hybrid.SourceAllow // FallbackAllow or Config.Overflow let the request pass unchecked
)

// Result is the answer of [Node.TakeAll] and of [Node.Reserve].
type Result struct {
	// OK says that all requests were charged. Otherwise none was.
	OK bool
	// Violated names the limits that are known to deny, parents included.
	Violated []string
	// RetryAfter is the longest Decision.RetryAfter of these limits.
	RetryAfter time.Duration
	// Decisions has one entry for each request. If the Result is a denial, a request that would have passed is OK
	// here, and shows its key as not charged.
	Decisions []Decision
	// Err says why the requests could not be decided. The Decision of the failed request has it too.
	Err error

	takes []hybrid.Take
	all   *hybrid.All
}

// Receipt returns the receipt of the i-th request, for [Limiter.Settle]. If the Result is not OK, nothing was taken.
// The receipt is then the zero value, which Settle refuses. So is the receipt of a reservation.
func (r *Result) Receipt(i int) Receipt {
	if !r.OK || r.all == nil {
		return Receipt{}
	}
	take := &r.takes[i]
	return Receipt{Key: take.Key, Cost: take.Cost, Decision: r.Decisions[i], chain: r.all.Receipts(i), knowsChain: true}
}

// State describes one key: its balance, its owner and its plan. [Limiter.Peek] returns it. [hybrid.State] describes
// the fields.
type State = hybrid.State
