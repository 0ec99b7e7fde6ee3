package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// All operations follow the path of a take, which knows them by their traits (see owner.Trait). This file has the few
// points at which permits and reservations depart from that path. They are direct calls, not a table of functions,
// because a request that is passed to a function value escapes to the heap.

// checkOp returns an error if the limit does not support an operation.
func (def *definition) checkOp(op owner.Op) error {
	switch {
	case def.Permits && op.Has(owner.OnTokens):
		return ErrConcurrency
	case def.spec.Mode == spec.Split && op.Has(owner.OnReservation):
		return ErrSplit
	}
	return nil
}

// sameUnit reports whether two policies both count tokens, or both count permits.
func sameUnit(a, b *owner.Policy) bool { return a.Permits == b.Permits }

// overflowError returns the error for an operation that the owner could not store.
func overflowError(op owner.Op) error {
	if op == owner.Reserve {
		return errReservationsFull
	}
	return ErrOverflow
}

// correctLateOp frees a reservation or a permit that the owner has recorded after its caller stopped waiting.
func (s *forwardedRequest) correctLateOp(d *owner.Decision, now int64) {
	switch {
	case s.def.Permits:
		s.correctLatePermit(d, now)
	case s.Op == owner.Reserve && d.Status == owner.OK:
		s.cancellation(d).start(now, func(*request) {}) // if this fails too, the reservation expires
	}
}
