package hybrid

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// A request with an idempotency key always goes to the owner of its key, which records it: see owner/idempotency.go.
// It uses neither escrow nor the fallback, and leaves no backlog, because a retry at another node would not see them.

var (
	// ErrKeyReused means that an idempotency key belongs to a request with other arguments, or to a reservation that
	// is already committed.
	ErrKeyReused = fmt.Errorf("%w: the idempotency key was used for another request, or its reservation is committed; "+
		"use a new key", ErrInvalid)
	// ErrIdempotencyFull means that the owner cannot store another idempotency key for the scope.
	ErrIdempotencyFull = fmt.Errorf("%w: too many idempotency keys, so nothing was counted", ErrOverflow)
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
		arguments.String(t.Limiter.Current().Name)
		arguments.String(t.Limiter.Quota().Encode())
		arguments.String(t.Key)
		arguments.Int(t.Cost)
		if t.MaxWait > 0 { // state files hold digests, so that of a take without a wait must not change
			arguments.Int(int64(t.MaxWait))
		}
	}
	o.Digest = digest(arguments.Bytes())
	return o
}

func digest(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:])
}

// countsOnce reports whether a request may be retried at the next owner, and must not count twice there.
// That applies to requests with an idempotency key, to the steps of a reservation, and to imports.
func countsOnce(r *owner.Request) bool {
	if r.Idempotency != nil {
		return !r.Policy.Split // a share has no backup
	}
	return r.Op.Has(owner.OnReservation) || r.Op == owner.Import
}

// needsBackup reports whether a request is never answered without the backup.
func needsBackup(r *owner.Request) bool { return r.Policy.NeedsBackup || countsOnce(r) }

// awaitsBackup reports whether the answer to a request waits until the backup has the record.
func awaitsBackup(r *owner.Request) bool { return r.Policy.AwaitsBackup() || countsOnce(r) }
