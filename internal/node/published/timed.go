package published

import (
	"iter"
	"time"

	"github.com/jatah-io/jatah/internal/spec"
)

// A key has at most one timed and one permanent override, and likewise for blocks. The timed one applies until it ends.
//
// Both are one entry of the register: the timed override, followed by the permanent one that it has displaced.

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

// Over returns the entry that results from setting o over an old entry, which may be nil.
//
// A timed override keeps the permanent one. A permanent override ends the timed one, unless it repeats what the key has
// permanently, as a job does that copies all contracts every night.
func (o Override) Over(old *Override) *Override { return o.set(old, false) }

// Beneath is like Over, but a permanent override never ends the timed one.
func (o Override) Beneath(old *Override) *Override { return o.set(old, true) }

func (o Override) set(old *Override, keepTimed bool) *Override {
	timed, permanent := old.InForce(o.At).timed(), old.permanent()
	for _, other := range []*Override{permanent, timed} {
		if other != nil && other.At.Equal(o.At) { // callers tell overrides apart by At
			o.At = o.At.Add(time.Nanosecond)
		}
	}
	switch {
	case o.Timed():
		o.displaced = permanent
	case timed != nil && (keepTimed || o.Repeats(old)):
		kept := *timed
		kept.displaced = &o
		return &kept
	}
	return &o
}

// Repeats reports whether o has the plan or quota of the permanent override of an entry, which may be nil.
func (o *Override) Repeats(entry *Override) bool {
	p := entry.permanent()
	return p != nil && o.Plan == p.Plan &&
		spec.Describe(spec.QuotaOf(&o.Override)) == spec.Describe(spec.QuotaOf(&p.Override))
}

// timed returns the timed override of an entry, or nil. o may be nil.
func (o *Override) timed() *Override {
	if o != nil && o.Timed() {
		return o
	}
	return nil
}

// permanent returns the permanent override of an entry, or nil. o may be nil.
func (o *Override) permanent() *Override {
	if o != nil && o.Timed() {
		return o.displaced
	}
	return o
}

// Without returns what remains of an entry when one of its overrides is removed, or nil.
func (o *Override) Without(removed *Override) *Override {
	if removed == o {
		return o.displaced
	}
	rest := *o
	rest.displaced = nil
	return &rest
}
