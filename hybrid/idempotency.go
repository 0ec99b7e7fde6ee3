package hybrid

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// A request with an idempotency key always goes to the owner of its key, which remembers it: see owner/idempotency.go.
// It uses neither credit nor the fallback, and leaves no debt, because no other node would know of these.

var (
	// ErrKeyReused says that an idempotency key belongs to a request with other arguments, or to a reservation that is
	// committed already.
	ErrKeyReused = fmt.Errorf("%w: the idempotency key was used for another request, or its reservation is committed; "+
		"use a new key", ErrInvalid)
	// ErrIdempotencyFull says that the owner has no room to remember another idempotency key of the scope.
	ErrIdempotencyFull = fmt.Errorf("%w: no room for another idempotency key, so nothing was counted", ErrOverflow)
)

// Idempotency is one attempt of a call that must count only once. All keys of the call share it.
type Idempotency = owner.Idempotency

// NewIdempotency begins an attempt. Attempts with the same scope, call and key count once. takes are the arguments.
func NewIdempotency(scope, call, key string, takes []Take) *Idempotency {
	var id, arguments wire.Writer
	id.String(scope)
	o := &Idempotency{Scope: digest(id.Bytes()), Attempt: rand.Uint64() | 1}
	id.String(call)
	id.String(key)
	sum := sha256.Sum256(id.Bytes())
	copy(o.ID[:], sum[:])
	for _, t := range takes {
		arguments.String(t.Limit.Current().Name)
		arguments.String(t.Limit.Quota().Encode())
		arguments.String(t.Key)
		arguments.Int(t.Cost)
	}
	o.Digest = digest(arguments.Bytes())
	return o
}

func digest(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:])
}

// setIdempotency puts a request that has been prepared under an idempotency key. once may be nil.
func (r *request) setIdempotency(once *Idempotency) {
	if once == nil {
		return
	}
	r.Idempotency = once
	r.entry = nil
}

// countsOnce says that a request may be repeated at the next owner, and must not count twice then.
// That holds under an idempotency key, and for the steps of a reservation.
func countsOnce(r *owner.Request) bool {
	if r.Idempotency != nil {
		return !r.Policy.Split // a share has no backup
	}
	return r.Op.Has(owner.OnReservation)
}

// needsBackup says that the answer to a request never comes without the backup.
func needsBackup(r *owner.Request) bool { return r.Policy.NeedsBackup || countsOnce(r) }

// awaitsBackup says that the answer to a request waits until the backup has the record.
func awaitsBackup(r *owner.Request) bool { return r.Policy.AwaitsBackup() || countsOnce(r) }

// outlastsFailOver says that a request waits for the next owner, because no fallback can stand in for it.
// In a long outage it does not: callers would pile up. A limit in dry run does not make its callers wait either.
func (r *request) outlastsFailOver(now int64) bool {
	if !countsOnce(&r.Request) || r.def.spec.DryRun {
		return false
	}
	e := r.limit.e
	return e.alone() || e.members.WithoutLease(now) <= e.forwarder.FailoverTimeout()
}

// idempotencyError returns the error for an owner's answer that concerns the idempotency key, or nil.
func idempotencyError(outcome owner.Status) error {
	switch outcome {
	case owner.Conflict:
		return ErrKeyReused
	case owner.IdempotencyFull:
		return ErrIdempotencyFull
	}
	return nil
}

// undoing returns the Idempotency for the undo of a part. once is that of its take, and may be nil.
func (x *All) undoing(once *Idempotency) *Idempotency {
	if once == nil {
		return nil
	}
	undo := *once
	undo.Undo = owner.UndoFailed
	refusedByOwner := func(p *part) bool { return p.answer.Status == owner.Denied && !p.def.spec.DryRun }
	if slices.ContainsFunc(x.order, refusedByOwner) {
		undo.Undo = owner.UndoDenied
	}
	return &undo
}
