package published

import (
	"iter"
	"time"

	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/spec"
)

// A key has at most one timed and one permanent override, and likewise for blocks. The timed one applies until it ends.
//
// Both are one entry of the register: the timed override, followed by the permanent one that it has displaced.
// They are its two parts, so a change to one keeps the other, even if only other nodes have that yet.

// Timed reports whether the override has an end.
func (o *Override) Timed() bool { return !o.Until.IsZero() }

// Displaced returns the permanent override that applies when o has ended, or nil. o may be nil.
func (o *Override) Displaced() *Override {
	if o == nil {
		return nil
	}
	return o.displaced
}

// InForce returns the override of an entry that applies at a time, or nil. o may be nil.
func (o *Override) InForce(now time.Time) *Override {
	if o != nil && o.Ended(now) {
		return o.displaced
	}
	return o
}

// Both yields the overrides of an entry, the permanent one first. o may be nil.
func (o *Override) Both() iter.Seq[*Override] {
	return func(yield func(*Override) bool) {
		if o != nil && (o.displaced == nil || yield(o.displaced)) {
			yield(o)
		}
	}
}

// Over returns the entry that results from setting o over an old entry, which may be nil, and the part that it keeps.
//
// A timed override keeps the permanent one. A permanent override ends the timed one, unless keepTimed is set or it
// repeats what the key has permanently, as a job does that copies all contracts every night.
func (o Override) Over(old *Override, keepTimed bool) (entry *Override, keeps replicated.Part) {
	old = old.InForce(o.At)
	for other := range old.Both() {
		if other.At.Equal(o.At) { // callers tell overrides apart by At
			o.At = o.At.Add(time.Nanosecond)
		}
	}
	switch {
	case o.Timed():
		return Combine(&o, old), replicated.Permanent
	case keepTimed || o.Repeats(old):
		return Combine(old, &o), replicated.Timed
	}
	return &o, replicated.None
}

// Combine returns an entry with the timed override of one entry and the permanent one of another. All may be nil.
func Combine(timed, permanent *Override) *Override {
	if timed == nil || !timed.Timed() {
		return permanent.permanent()
	}
	entry := *timed
	entry.displaced = permanent.permanent()
	return &entry
}

// Repeats reports whether o has the plan or quota of the permanent override of an entry, which may be nil.
func (o *Override) Repeats(entry *Override) bool {
	p := entry.permanent()
	return p != nil && o.Plan == p.Plan &&
		spec.Describe(spec.QuotaOf(&o.Override)) == spec.Describe(spec.QuotaOf(&p.Override))
}

// permanent returns the permanent override of an entry, or nil. o may be nil.
func (o *Override) permanent() *Override {
	if o != nil && o.Timed() {
		return o.displaced
	}
	return o
}

// Without returns what remains of an entry when one of its overrides is removed, or nil, and the part that it keeps.
func (o *Override) Without(removed *Override) (rest *Override, keeps replicated.Part) {
	if removed.Timed() {
		return Combine(nil, o), replicated.Permanent
	}
	return Combine(o, nil), replicated.Timed
}
