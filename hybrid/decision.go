package hybrid

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Decision is the answer to one request. Let the request pass only if OK is true.
// A denial by the limit has no Err. A request that could not be decided has one.
type Decision struct {
	// OK reports whether the request may pass.
	OK bool
	// DryRun reports that OK is true only because the limit is in dry run. A parent in dry run does not set it.
	DryRun bool
	// Blocked reports that the key is blocked. RetryAfter is then the time until its last block ends.
	// In dry run, a blocked request passes with Blocked set.
	Blocked bool
	// Source is how the decision was made.
	Source Source
	// Mode is the mode of the limit. It is also Split if the cost never fits a parent in that mode.
	Mode spec.Mode
	// Remaining is the number of whole tokens that the key has left, as far as this node knows. It is an estimate if
	// the request was served from escrow. On an allowance, the node subtracts its own usage from the last balance that
	// it received, or from the burst, so the estimate may be too high. Once the node learns that less than half of the
	// burst is left, Remaining is the owner's number. It is always exact in mode Strict and on a single node.
	Remaining int64
	// RetryAfter is the shortest wait after which a denied request can pass. It is bucket.Never if the cost is
	// above the burst, or the rate is 0. In mode Split, this node's share of the burst counts.
	// If the quota comes from an override that expires sooner, it is the time until then.
	// It is 0 with an Err that waiting does not cure, so check Err before you retry.
	RetryAfter time.Duration
	// ResetAfter is the time until the key is full again, if no more requests come.
	ResetAfter time.Duration
	// MaxExcess is the number of tokens that Limit.Overshoot may add to the limit, at all nodes together. Overshoot
	// adds none to a limit without allowances. If FallbackShare has decided, the number is one burst higher.
	// That is an estimate, and docs/reference/guarantees.md has the bound. FallbackAllow makes it math.MaxInt64.
	MaxExcess int64
	// Delay is how long an allowed request must wait for its turn. Only a LeakyBucket with a queue sets it.
	Delay time.Duration
	// Err is the reason why the request could not be decided.
	Err error
	// AsOf is the time of the balance that Remaining counts from, in Unix nanoseconds. It is 0 if the balance is
	// current. It is never 0 if Remaining is an estimate from an allowance.
	AsOf int64
}

// String describes the decision for people, such as "allowed, 19 left" or "denied, retry after 600ms".
// If Err is set, String returns its text.
func (d Decision) String() string {
	switch {
	case d.Err != nil:
		return d.Err.Error()
	case d.OK && d.DryRun:
		return "allowed only by dry run"
	case d.OK && d.Source == SourceAllow:
		return "allowed without a check"
	case d.OK && d.Delay > 0:
		return fmt.Sprintf("allowed after %v, %d left", roundUp(d.Delay), d.Remaining)
	case d.OK:
		return fmt.Sprintf("allowed, %d left", d.Remaining)
	case d.Blocked && d.RetryAfter == bucket.Never:
		return "denied, the key is blocked"
	case d.Blocked:
		return fmt.Sprintf("denied, the key is blocked, retry after %v", roundUp(d.RetryAfter))
	case d.RetryAfter == bucket.Never && d.Mode == spec.Split:
		return "denied, waiting will not help: in mode split, the cost must fit this node's share of the burst"
	case d.RetryAfter == bucket.Never:
		return "denied, waiting will not help"
	case d.Source == SourceDeny || d.Source == SourceShare:
		return fmt.Sprintf("denied by fallback, retry after %v", roundUp(d.RetryAfter))
	}
	return fmt.Sprintf("denied, retry after %v", roundUp(d.RetryAfter))
}

// LogValue makes all handlers of [log/slog] write the text of [Decision.String].
func (d Decision) LogValue() slog.Value { return slog.StringValue(d.String()) }

// roundUp rounds a wait up to whole milliseconds, unless that overflows.
func roundUp(d time.Duration) time.Duration {
	return max(d, (d + time.Millisecond - 1).Truncate(time.Millisecond))
}

// waitWithError returns the RetryAfter of a failed request. Never would make a careless caller sleep forever.
func waitWithError(wait time.Duration) time.Duration {
	if wait == bucket.Never {
		return 0
	}
	return wait
}

// State describes one key. [Limit.Peek] returns it. Quantities are in tokens.
// They may not include what other nodes have spent from their allowances in the last 0.1 s (Config.Tick).
type State struct {
	Limit, Key  string
	Plan        string        // the key's plan; "": the quota of the limit, or of an override
	Owner       string        // the node that owns the key
	Mode        spec.Mode     // the mode of the limit
	Source      Source        // where these numbers come from
	Balance     float64       // tokens at the owner; a negative balance is a debt
	Burst       int64         // tokens of a full key
	Outstanding int64         // tokens in the grants of all nodes
	Spent       int64         // tokens that are used, without Reserved; above Burst in a debt
	Reserved    int64         // tokens that open reservations hold; not included in Remaining
	Held        int64         // permits in use, for a Concurrency limit
	Credit      int64         // tokens in this node's grant
	Remaining   int64         // whole tokens at the owner plus all grants; at least 0
	RetryAfter  time.Duration // the wait for one token
	ResetAfter  time.Duration // the time until the key is full again
	Age         time.Duration // the time since this node last received the balance
}

// Errors that a [Decision] may carry, or a function of this package may return.
var (
	// ErrInvalid is wrapped by every error about an invalid argument.
	ErrInvalid = spec.ErrInvalid
	// ErrNegativeCost means that a cost, refund or charge is negative.
	ErrNegativeCost = fmt.Errorf("%w: the cost must not be negative", ErrInvalid)
	// ErrKeyEmpty means that a key is empty.
	ErrKeyEmpty = fmt.Errorf("%w: the key is empty", ErrInvalid)
	// ErrKeyTooLong means that a key is longer than MaxKey bytes.
	ErrKeyTooLong = fmt.Errorf("%w: the key is longer than %d bytes", ErrInvalid, MaxKey)
	// ErrClosed means that the engine is closed.
	ErrClosed = errors.New("jatah: the node is closed")
	// ErrUnreachable means that the owner of a key did not respond in time.
	ErrUnreachable = errors.New("jatah: the owner of the key did not answer")
	// ErrUnavailable means that no owner could decide a request, and the fallback does not admit it.
	// The key may well be within its limit: retry after Decision.RetryAfter.
	ErrUnavailable = errors.New("jatah: unavailable: no owner of the key can decide now; try again")
	// ErrOverflow means that a new key cannot be stored, because the table is full.
	ErrOverflow = errors.New("jatah: the table of keys is full")
)

// Source tells how a decision was made.
type Source uint8

// The sources of a decision.
const (
	SourceLocal Source = iota // from escrow, a cached denial, or this node's own key or share
	SourceOwner               // by another node as the owner; in a cluster in mode Strict, by any owner
	SourceShare               // fallback: by an acting owner or the local share; charged to the owner later
	SourceDeny                // fallback: deny
	SourceAllow               // fallback: allow, or OverflowAllow with a full table

	Sources int = iota // the number of sources, for tables indexed by Source
)

var sources = spec.Enum[Source]{Kind: "source", Names: []string{
	SourceLocal: "local", SourceOwner: "owner", SourceShare: "share", SourceDeny: "deny", SourceAllow: "allow",
}}

// String returns the name of the source.
func (s Source) String() string { return sources.Name(s) }
