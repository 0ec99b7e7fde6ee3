package owner

import (
	"errors"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/wire"
)

// A Request is one operation on one key.
type Request struct {
	Policy    *Policy
	Key       string
	Hash      uint64 // of the key, from Config.Place; not sent
	TableHash uint64 // of the key, from keytable, or 0 if the caller does not have it; not sent
	Partition int    // not sent
	From      uint64 // the sending process
	Op        Op
	Force     bool // store the key even if the store is full
	N         int64
	Grant     GrantReport
	Usage     Usage
	Counter   Counter // set in this node's own requests, whose keys may get a Cell; not sent

	// A Refund may name the take that it undoes, and a Charge may be a debt.
	At    int64         // the time of that take, or the start of the debt; otherwise 0
	Reset time.Duration // Refund: Decision.ResetAfter of the take. Charge: see SetExpiry
	Debt  bucket.State  // Charge: the key's state if nobody else had used it

	// FirstSent is when a Refund was sent to a former owner that never replied. It is 0 in all other requests.
	FirstSent int64

	Reservation uint64        // Reserve and Settle: a random ID, chosen by the node that reserves
	TTL         time.Duration // Reserve: at most MaxTTL
	Signature   uint64        // Settle: Decision.Signature of the Reserve
	Rollback    bool          // Settle: no caller has received the signature, so no late commit can follow

	Permit uint64
	Bound  bool // the permit ends with the process From

	Body []byte // Run only

	Acting     bool       // the request is for an acting owner
	Unanswered Unanswered // only if Acting

	Idempotency *Idempotency // nil without an idempotency key; excludes Grant and Usage
}

// A GrantReport is a node's account of its grant for a key, in tokens. The counters are cumulative, so a report may be
// lost or late.
type GrantReport struct {
	ID                      uint64 // chosen by the node; 0 if the key is not hot there
	Granted, Used, Returned int64
	Counted                 int64 // the part of Used that an owner has acknowledged
	Want                    int64 // how much the node would like to hold
	WindowEnd               int64 // the rest of Used was spent before then, on the owner's clock; 0 without windows
}

// Unanswered counts the tokens of a key that a node has sent to the owner, in takes and debts, without a reply so far.
// The owner may have counted them, so they may already be missing from a balance that the node learns another way.
type Unanswered struct {
	Tokens int64
	Since  int64 // when the first of them was sent
}

// In returns the tokens that a balance of the given time may have counted.
func (u Unanswered) In(balanceAt int64) int64 {
	if balanceAt < u.Since {
		return 0
	}
	return u.Tokens
}

// Usage is what a node has spent of its allowance for a key, in tokens. The counters are cumulative, so a report may be
// lost, late or duplicated.
type Usage struct {
	Account   uint64 // increases whenever the node restarts its count; 0 if there is nothing to report
	Total     int64
	Confirmed int64 // the part of Total that an owner has confirmed

	// RefilledAt is when the tokens would have refilled, one per Policy.Interval, if nobody else used the key.
	// For a window it is the time of the last take.
	RefilledAt int64
	Sent       int64 // no take is later than this; not sent

	// Former is the policy under which the tokens were spent, if the owner has since replaced it; not sent.
	Former *Policy
}

// Write encodes the usage.
func (u *Usage) Write(w *wire.Writer, now int64) {
	defer w.End(w.Begin())
	w.Uint(u.Account)
	w.Int(u.Total)
	w.Int(u.Confirmed)
	w.Int(u.RefilledAt - now)
}

// Read decodes usage that was written at the time sent.
func (u *Usage) Read(in *wire.Reader, sent int64) {
	defer in.End(in.Begin())
	*u = Usage{Account: in.Uint(), Total: natural(in), Confirmed: natural(in), Sent: sent}
	u.RefilledAt = max(0, sent+min(in.Int(), int64(MaxRefill)))
}

// Status is the outcome of a request.
type Status uint8

// The outcomes.
const (
	Retry           Status = iota // not applied; try again in a moment
	OK                            // applied
	Denied                        // too few tokens, or no such permit or reservation
	Full                          // no capacity for a new key or reservation
	Conflict                      // the idempotency key was used for a different request
	IdempotencyFull               // no capacity for the idempotency record
	Unsupported                   // the owner does not know the operation or the rule; Read turns it into Retry
	Unknown                       // never sent by an owner: the call failed, and may have been applied
)

// A Decision is the owner's reply to a request. Quantities are in tokens.
//
// With the status OK, Wait is the delay in a queue or the lifetime of a permit. After a Refund or a Settle, it is how
// long other nodes may still have a denial of the key cached.
type Decision struct {
	Status      Status
	Recall      bool          // the node must return its grant
	Unconfirmed bool          // the reply renews no allowance, usually because the key has a low balance
	Free        int64         // neither used nor granted; negative for a debt
	Used        int64         // missing from a full key, excluding outstanding grants
	Granted     int64         // the new value of GrantReport.Granted
	Wait        time.Duration // Denied: until the request fits. OK: see above.
	Next        time.Duration // until there is one more token; only for other nodes and for Peek
	ResetAfter  time.Duration
	Clock       int64 // the owner's time, from the head of its reply; 0 if the request was not forwarded

	// Only a Peek sets these fields.
	Quota    quota.Quota
	Burst    int64
	Balance  float64
	Reserved int64 // the part of Used that open reservations hold

	Signature uint64 // Reserve: Settle must present it
	Ends      int64  // Reserve: when the reservation expires, on the owner's clock
	Duplicate bool   // the request was applied before, and has changed nothing now

	Body []byte // Run only
}

// DecisionSize estimates the largest encoded size of the Decision on r.
func (r *Request) DecisionSize() int {
	if r.Op == Peek {
		return 140 + len(r.Key)
	}
	if r.Op == Reserve {
		return 60
	}
	return 40
}

// Flags of a request. Those from flagGrant on announce optional fields. The fields of a new flag go at the end.
const (
	flagForce = 1 << iota
	flagBound
	flagRollback
	flagGrant
	flagAt
	flagPermit
	flagUsage
	flagIdempotency
	flagActing
	flagResent
)

// The first number of a decision holds three flags, and the Status above them.
const (
	flagRecall      = 1
	flagUnconfirmed = 2
	flagDuplicate   = 4
	statusShift     = 3
)

func flag(bit uint64, set bool) uint64 {
	if set {
		return bit
	}
	return 0
}

// Write encodes the request without its Policy.
func (r *Request) Write(w *wire.Writer, now int64) {
	defer w.End(w.Begin())
	w.Uint(uint64(r.Op))
	w.Uint(flag(flagForce, r.Force) | flag(flagBound, r.Bound) | flag(flagGrant, r.Grant.ID != 0) |
		flag(flagAt, r.At != 0) | flag(flagPermit, r.Permit != 0) | flag(flagUsage, r.Usage.Account != 0) |
		flag(flagIdempotency, r.Idempotency != nil) | flag(flagActing, r.Acting) | flag(flagResent, r.FirstSent != 0) |
		flag(flagRollback, r.Rollback))
	w.String(r.Key)
	w.Int(r.N)
	if c := &r.Grant; c.ID != 0 {
		group := w.Begin()
		w.Uint(c.ID)
		for _, n := range [...]int64{c.Granted, c.Used, c.Returned, c.Counted, c.Want, c.WindowEnd} {
			w.Int(n)
		}
		w.End(group)
	}
	if r.At != 0 {
		w.Int(max(0, now-r.At))
		w.Int(int64(r.Reset))
		w.Int(max(0, now-r.Debt.Updated))
		w.Blob(r.Debt.Data)
	}
	if r.Permit != 0 {
		w.Uint(r.Permit)
	}
	if r.Usage.Account != 0 {
		r.Usage.Write(w, now)
	}
	if r.Op.Has(OnReservation) {
		w.Uint(r.Reservation)
		w.Int(int64(r.TTL))
		w.Uint(r.Signature)
	}
	if r.Idempotency != nil {
		r.Idempotency.write(w)
	}
	if r.Op == Run {
		w.Blob(r.Body)
	}
	if r.Acting {
		w.Int(r.Unanswered.Tokens)
		w.Int(max(0, now-r.Unanswered.Since))
	}
	if r.FirstSent != 0 {
		w.Int(max(0, now-r.FirstSent))
	}
}

var errRange = errors.New("owner: a number is out of range")

// natural reads a number that must not be negative.
func natural(in *wire.Reader) int64 {
	n := in.Int()
	if n < 0 {
		in.Fail(errRange)
	}
	return n
}

// Read decodes a request that was written at the time sent. The request then aliases the message.
func (r *Request) Read(in *wire.Reader, sent int64) {
	defer in.End(in.Begin())
	op := Op(min(in.Uint(), uint64(numOps)))
	if op == numOps { // an operation of a later version, whose fields are unknown
		*r = Request{Op: op}
		return
	}
	flags := in.Uint()
	*r = Request{Op: op, Force: flags&flagForce != 0, Bound: flags&flagBound != 0, Rollback: flags&flagRollback != 0}
	r.Key = in.View()
	r.N = natural(in)
	if flags&flagGrant != 0 {
		group := in.Begin()
		r.Grant = GrantReport{ID: in.Uint(), Granted: natural(in), Used: natural(in), Returned: natural(in),
			Counted: natural(in), Want: natural(in), WindowEnd: natural(in)}
		in.End(group)
	}
	if flags&flagAt != 0 {
		r.At = max(1, sent-natural(in))
		r.Reset = time.Duration(natural(in))
		r.Debt = bucket.State{Updated: max(0, sent-natural(in)), Data: in.Blob()}
	}
	if flags&flagPermit != 0 {
		r.Permit = in.Uint()
	}
	if flags&flagUsage != 0 {
		r.Usage.Read(in, sent)
	}
	if r.Op.Has(OnReservation) {
		r.Reservation = in.Uint()
		r.TTL = time.Duration(natural(in))
		r.Signature = in.Uint()
	}
	if flags&flagIdempotency != 0 {
		r.Idempotency = readIdempotency(in)
	}
	if r.Op == Run {
		r.Body = in.Blob()
	}
	if flags&flagActing != 0 {
		r.Acting = true
		r.Unanswered.Tokens = natural(in)
		r.Unanswered.Since = sent - natural(in)
	}
	if flags&flagResent != 0 {
		r.FirstSent = max(1, sent-natural(in))
	}
}

// Supported reports whether this version knows the operation and the rule of a decoded request.
func (r *Request) Supported() bool { return r.Op < numOps && r.Policy != nil }

// Write encodes the decision on a request for op.
func (d *Decision) Write(w *wire.Writer, op Op) {
	defer w.End(w.Begin())
	w.Uint(uint64(d.Status)<<statusShift | flag(flagRecall, d.Recall) | flag(flagUnconfirmed, d.Unconfirmed) |
		flag(flagDuplicate, d.Duplicate))
	for _, n := range [...]int64{d.Free, d.Used, d.Granted, int64(d.Wait), int64(d.Next), int64(d.ResetAfter)} {
		w.Int(n)
	}
	if op == Peek {
		w.String(d.Quota.Encode())
		w.Int(d.Burst)
		w.Float(d.Balance)
		w.Int(d.Reserved)
	}
	if op == Reserve {
		w.Uint(d.Signature)
		w.Int(d.Ends)
	}
	if op == Run {
		w.Blob(d.Body)
	}
}

// Read decodes a decision. Malformed input, or a status of a later version, yields the status Unknown.
func (d *Decision) Read(in *wire.Reader, op Op) {
	defer in.End(in.Begin())
	head := in.Uint()
	*d = Decision{Status: Status(min(head>>statusShift, uint64(Unknown)))}
	d.Recall = head&flagRecall != 0
	d.Unconfirmed = head&flagUnconfirmed != 0
	d.Duplicate = head&flagDuplicate != 0
	d.Free = in.Int()
	d.Used = in.Int()
	d.Granted = natural(in)
	d.Wait = time.Duration(natural(in))
	d.Next = time.Duration(natural(in))
	d.ResetAfter = time.Duration(natural(in))
	if op == Peek {
		d.Quota, _ = quota.Decode(in.View()) // it only describes the key
		d.Burst = in.Int()
		d.Balance = in.Float()
		d.Reserved = natural(in)
	}
	if op == Reserve {
		d.Signature = in.Uint()
		d.Ends = natural(in)
	}
	if op == Run {
		d.Body = in.Blob()
	}
	switch {
	case in.Err() != nil || d.Status == Unknown:
		*d = Decision{Status: Unknown}
	case d.Status == Unsupported: // the key may get a newer owner soon
		*d = Decision{Status: Retry}
	}
}
