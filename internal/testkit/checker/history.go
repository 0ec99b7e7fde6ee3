package checker

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// A History is all that a harness knows of one key. Its times count from Epoch, and its slices may have any order.
//
// A harness may always say less: it can leave a field zero where that means "unknown", widen a span, or leave the
// key to a wider Bucket. The rules then prove less, but they never report a violation that did not happen.
type History struct {
	Epoch  clock.Instant
	Bucket               // the most that the key may get
	Least  *bucket.Meter // the least that the key is entitled to; nil if its denials are not to be judged
	Escrow int64         // the tokens that other nodes can have spent without the owner's knowledge
	Faults []Fault
	Calls  []*Call

	Step      int64         // of the board: see Call.Lag
	RoundTrip time.Duration // an estimate may show the refill of so long too early
}

// A Bucket bounds what a key gets.
type Bucket struct {
	Meters []*bucket.Meter // one for each rate
	Excess int64           // the tokens that may be admitted beyond the burst, as in mode hybrid
}

// Span is the time from one moment to another, both included.
type Span struct{ From, To time.Duration }

// Meets reports whether two spans have a moment in common.
func (s Span) Meets(other Span) bool { return s.From <= other.To && other.From <= s.To }

// A Fault is a time in which the key may have had several deciders, or none. It lasts until the cluster has recovered.
type Fault struct {
	Span
	Lost int64 // the tokens that the key's owner may never learn of, because they were known only to a process that died
	// Exact says that all owners together must keep to one bucket throughout, as under fallback wait.
	Exact bool
}

// All is the Fault.Lost of a key that may be full after the fault.
const All = math.MaxInt64

// A Decider is a bucket from which requests were admitted, such as the share of one process in one outage.
// Calls with the same pointer have the same decider.
type Decider struct {
	Name string
	Bucket
	Node any // if not nil, only the calls at this node can return tokens to the bucket without a refund
}

// Kind says what a call does.
type Kind uint8

// The kinds of calls.
const (
	Take   Kind = iota // also a check, which is a take of no tokens, and the start of a permit
	Peek               // it changes nothing
	Charge             // it counts tokens as used, even if the key does not have them
	Refund             // also a reset, and the end of a permit
)

// Outcome is what a caller has learned.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota // the call has failed, or was let through without being counted
	Allowed                // for a charge or a refund: the owner has applied it
	Denied
)

// A Call is one request for the key. Its Span lasts from when it was sent until it was answered.
type Call struct {
	Span
	Kind    Kind
	Tokens  int64
	Outcome Outcome
	Node    any // that got the call; may be nil
	Tag     any // for the harness to find its own record of the call

	Fallback bool     // no owner has answered it
	Decider  *Decider // nil if unknown

	// Settled is when the call has reached the key's record, if it ever does. It counts as To if it is earlier.
	Settled time.Duration
	// MayReturn says that an owner may have counted a take that was not allowed, and has refunded it by Settled.
	MayReturn bool
	// MayStay says that an owner may have counted the tokens without the caller's knowledge, and keeps them.
	MayStay bool

	Delay time.Duration // of a booking, which counts against the limit when it departs
	Age   time.Duration // the answer may describe the key as it was so long before the call, as a cached denial does
	// Margin is how many tokens of History.Least the answer need not see. It is negative if it must see more.
	Margin float64

	FromRecord   bool // the answer comes from the key's record, and is no estimate
	HasRemaining bool
	Remaining    int64
	// Lag, if not 0, promises that Remaining is too high by less than History.Step, plus the usage of so long.
	Lag time.Duration
}

func (c *Call) settled() time.Duration { return max(c.To, c.Settled) }

// asOf is the earliest moment that the answer may describe.
func (c *Call) asOf() time.Duration { return c.From - c.Age }

// departure is when a take counts against the limit.
func (c *Call) departure() Span { return Span{c.From + c.Delay, c.To + c.Delay} }

func (c *Call) admitted() bool { return c.Kind == Take && c.Outcome == Allowed }

func (c *Call) denied() bool { return c.Kind == Take && c.Outcome == Denied }

// InFault reports whether a span meets a fault.
func (h *History) InFault(s Span) bool {
	for _, f := range h.Faults {
		if f.Meets(s) {
			return true
		}
	}
	return false
}

// split reports whether the key may have had more than one bucket during a span.
func (h *History) split(s Span) bool {
	for _, f := range h.Faults {
		if !f.Exact && f.Meets(s) {
			return true
		}
	}
	return false
}

// untouched is the result of History.recoveredAt for a key that no fault has touched yet.
const untouched = time.Duration(math.MinInt64)

// recoveredAt returns the end of the last fault before a time, among those that end after the key's first call.
func (h *History) recoveredAt(first, now time.Duration) time.Duration {
	last := untouched
	for _, f := range h.Faults {
		if first <= f.To && f.To < now {
			last = max(last, f.To)
		}
	}
	return last
}
