package client

import (
	"encoding/json"
	"fmt"
	"math"
	"time"
)

// Never as a wait means that waiting does not help.
const Never time.Duration = math.MaxInt64

// Decision is the answer to a take, refund or charge.
type Decision struct {
	Allowed bool
	Limit   string
	Key     Key
	Plan    string // the plan that applied; "" for the amounts of the limit or an override
	Cost    int64  // tokens, even if the request named a route

	// Remaining is the number of whole tokens left. In a cluster in mode hybrid it is an estimate. The estimate may be
	// too high until the node learns that less than half of the burst is left.
	Remaining int64
	// RetryAfter is the time until the same request would pass. It is 0 if allowed, and Never if waiting does not help.
	RetryAfter time.Duration
	// ResetAfter is the time until the key is full again, or Never.
	ResetAfter time.Duration
	// Delay is how long an allowed request must wait for its turn in the queue of a leaky bucket.
	Delay time.Duration

	Mode    string // of the limit: hybrid, strict, split
	Source  string // how it was decided: local, owner, or by a fallback: share, deny, allow
	DryRun  bool   // the request passed only because the limit is in dry run
	Blocked bool   // an operator has blocked the key; RetryAfter is the time until the block ends, or Never
	Reason  string // why waiting does not help; otherwise ""
}

// final reports whether a denial is permanent. A fallback's denial ends when the owner answers again.
func (d *Decision) final() bool {
	byLimit := d.Source == "local" || d.Source == "owner"
	return byLimit && d.RetryAfter == Never
}

// UnmarshalJSON reads the answer to a take, refund or charge.
func (d *Decision) UnmarshalJSON(data []byte) error {
	var b decisionBody
	if err := json.Unmarshal(data, &b); err != nil {
		return err
	}
	if b.Allowed == nil {
		return fmt.Errorf("%w: it is not a decision", ErrAnswer)
	}
	*d = b.decision(b.Key)
	return nil
}

type decisionBody struct {
	Allowed      *bool  `json:"allowed"` // nil: this is no decision
	Limit        string `json:"limit"`
	Key          Key    `json:"key"`
	Plan         string `json:"plan"`
	Cost         int64  `json:"cost"`
	Remaining    int64  `json:"remaining"`
	RetryAfterMS *int64 `json:"retry_after_ms"`
	ResetAfterMS *int64 `json:"reset_after_ms"`
	DelayMS      int64  `json:"delay_ms"`
	Mode         string `json:"mode"`
	Source       string `json:"source"`
	DryRun       bool   `json:"dry_run"`
	Blocked      bool   `json:"blocked"`
	Reason       string `json:"reason"`
	Permit       string `json:"permit"`
	ExpiresInMS  int64  `json:"expires_in_ms"`
}

// decision converts a body. It keeps the caller's key, because JSON may change its bytes.
func (b *decisionBody) decision(key Key) Decision {
	return Decision{
		Allowed: *b.Allowed, Limit: b.Limit, Key: key, Plan: b.Plan, Cost: b.Cost, Remaining: b.Remaining,
		RetryAfter: wait(b.RetryAfterMS), ResetAfter: wait(b.ResetAfterMS), Delay: wait(&b.DelayMS),
		Mode: b.Mode, Source: b.Source, DryRun: b.DryRun, Blocked: b.Blocked, Reason: b.Reason,
	}
}

// wait converts milliseconds. nil becomes Never.
func wait(ms *int64) time.Duration {
	if ms == nil || *ms > math.MaxInt64/int64(time.Millisecond) {
		return Never
	}
	return time.Duration(*ms) * time.Millisecond
}

// readDecision decodes an answer that must be a decision.
func readDecision(a answer) (b decisionBody, err error) {
	if err := a.read("a decision", &b); err != nil {
		return b, err
	}
	if b.Allowed == nil {
		return b, unexpected(a.addr, "a decision", nil)
	}
	return b, nil
}

// read decodes an answer. what names the expected content in errors.
func (a *answer) read(what string, into any) error {
	if err := json.Unmarshal(a.body, into); err != nil {
		return unexpected(a.addr, what, err)
	}
	return nil
}

func unexpected(addr, what string, err error) error {
	if err == nil {
		return fmt.Errorf("%w: the answer of %s is not %s", ErrAnswer, addr, what)
	}
	return fmt.Errorf("%w: the answer of %s is not %s: %w", ErrAnswer, addr, what, err)
}
