package spec

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/errtext"
)

// MaxNote is the length of the longest note of an override, in bytes.
const MaxNote = 256

// Origin tells where an override comes from.
type Origin uint8

// The origins of an override, in order of increasing precedence.
const (
	NoOverride   Origin = iota
	InDefinition        // Spec.Overrides
	AtRunTime           // set while the limit is in use
)

// OverrideError says what is wrong with an override. It wraps ErrInvalid, and for an unknown plan ErrUnknownPlan.
type OverrideError struct {
	Field  string // "key", "prefix", "plan", "rate", "rates", "burst", "max", "billing_day", "block", "until" or "note"
	Reason string // for people
	class  error
}

// Error returns the reason after the text of the wrapped error.
func (e *OverrideError) Error() string { return fmt.Sprintf("%v: %s", e.class, e.Reason) }

// Plain returns the reason alone.
func (e *OverrideError) Plain() string { return e.Reason }

// Unwrap returns ErrInvalid or ErrUnknownPlan.
func (e *OverrideError) Unwrap() error { return e.class }

func badOverride(field, format string, args ...any) error {
	return &OverrideError{Field: field, Reason: fmt.Sprintf(format, args...), class: ErrInvalid}
}

// CheckOverride says whether o may be set on this limit at the time now. The error is an [*OverrideError].
// The definition must be valid.
func (s Spec) CheckOverride(o Override, now time.Time) error {
	if err := o.checkKeys(); err != nil {
		return err
	}
	switch {
	case !o.Until.IsZero() && !o.Until.After(now):
		return badOverride("until", "the end %s is in the past; give a later time, or none",
			o.Until.UTC().Format(time.RFC3339))
	case o.Until.UTC().Year() > 9999: // RFC 3339 cannot write it
		return badOverride("until", "the end is after the year 9999 in UTC; give an earlier time, or none")
	case len(o.Note) > MaxNote:
		return badOverride("note", "the note has %d bytes; shorten it to %d", len(o.Note), MaxNote)
	case !utf8.ValidString(o.Note):
		return badOverride("note", "the note is not valid UTF-8")
	}
	return cmp.Or(s.checkDay(&o), CheckEffect(&s, &o))
}

// checkKeys says whether the override names any key.
func (o *Override) checkKeys() error {
	parts, isParts := strings.CutPrefix(o.Prefix, "\x00")
	switch {
	case o.Key == "" && o.Prefix == "":
		return badOverride("key", "an override needs a key or a prefix, and it must not be empty")
	case o.Key != "" && o.Prefix != "":
		return badOverride("prefix", "an override is for a key or for a prefix; give only one of them")
	case len(o.Key) > MaxKey:
		return badOverride("key", "the key has %d bytes; no key has more than %d", len(o.Key), MaxKey)
	case len(o.Prefix) > MaxKey:
		return badOverride("prefix", "the prefix has %d bytes and matches no key, because no key has more than %d",
			len(o.Prefix), MaxKey)
	case isParts && !areWholeParts(parts):
		return badOverride("prefix", "the prefix %.80q matches no key; give one or more whole parts of a key", o.Prefix)
	case !isParts && strings.HasSuffix(o.Prefix, "*"):
		return badOverride("prefix", "the prefix %.80q ends in *, which is no wildcard; leave the * out", o.Prefix)
	}
	return nil
}

// areWholeParts says that text is one or more parts of a joined key, each with its length before it.
func areWholeParts(text string) bool {
	for rest := []byte(text); len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			return false
		}
		if padded := n > 1 && rest[n-1] == 0; padded {
			return false
		}
		rest = rest[n+int(length):]
	}
	return text != ""
}

// CheckEffect says whether the override has one of a plan, amounts and a block, and whether that fits the limit.
func CheckEffect(s *Spec, o *Override) error {
	hasPlan, hasAmounts := o.Plan != "", o.hasAmounts()
	_, planExists := s.Plans[o.Plan]
	allowsSomething := hasPlan || hasAmounts
	switch {
	case o.Block && allowsSomething:
		return badOverride("block", "a block has neither a plan nor amounts; give only one of them")
	case hasPlan && hasAmounts:
		return badOverride("plan", "the override has a plan and amounts; give only one of them")
	case hasPlan && !planExists:
		reason := fmt.Sprintf("limit %q has no plan %.80q", s.Name, o.Plan)
		return &OverrideError{Field: "plan", Reason: reason, class: ErrUnknownPlan}
	case o.Block || hasPlan:
		return nil
	case OnlySetsDay(o):
		return s.checkDay(o)
	case !hasAmounts:
		return badOverride("rate", "the override changes nothing; give amounts, a plan or a block")
	}
	if _, err := s.Under(QuotaOf(o)); err != nil {
		return badOverride(s.amountsField(o), "the amounts do not fit limit %q: %s", s.Name, errtext.Plain(err))
	}
	return nil
}

// amountsField names the field that is most likely wrong, if the amounts of an override do not fit the limit.
func (s *Spec) amountsField(o *Override) string {
	withoutBurst := QuotaOf(o)
	withoutBurst.Burst = 0
	_, errWithoutBurst := s.Under(withoutBurst)
	hasTokens := o.Rate != (bucket.Rate{}) || o.Rates != nil || o.Burst != 0
	switch {
	case !hasTokens, o.Max != 0 && !s.permits():
		return "max"
	case errWithoutBurst == nil:
		return "burst"
	case o.Rates != nil:
		return "rates"
	}
	return "rate"
}

// checkDay says whether the billing day of an override fits the limit.
func (s *Spec) checkDay(o *Override) error {
	switch {
	case o.BillingDay == 0:
		return nil
	case o.Block:
		return badOverride("block", "a block has no billing day; give only one of them")
	case o.BillingDay < 1 || o.BillingDay > 31:
		return badOverride("billing_day", "the billing day is %d; give a day of the month, from 1 to 31", o.BillingDay)
	case s.billingDay() == 0:
		return badOverride("billing_day", "a billing day needs a limit with the calendar month, and %q is none", s.Name)
	}
	return nil
}
