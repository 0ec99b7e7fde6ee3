package jatah

import (
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// Match these errors with [errors.Is]. The text of an error has the details. A denial is not an error.
var (
	// ErrConfig means that a node cannot run with its Config. A field may be wrong, the node's name or state file may
	// be in use, or the secrets or settings may differ from those of the cluster.
	ErrConfig = cluster.ErrConfig

	// ErrLimit means that the definition of a limit is wrong, or conflicts with other limits.
	ErrLimit = spec.ErrLimit

	// ErrUnknownLimit means that the node has no limit of this name.
	ErrUnknownLimit = errs.ErrUnknownLimit

	// ErrChanged means that a published limit is no longer as the caller of Node.CompareAndPublish has read it.
	ErrChanged = errs.ErrChanged

	// ErrUnknownOverride means that there is no override for exactly this key or prefix, or that it has ended.
	ErrUnknownOverride = errs.ErrUnknownOverride

	// ErrInvalid means that the call is wrong, so repeating it does not help. Examples are an empty key, a negative
	// cost, an unknown plan, and Take on a Concurrency limit.
	ErrInvalid = hybrid.ErrInvalid

	// ErrKeyReused means that an idempotency key belongs to a request with other arguments. It is an ErrInvalid.
	ErrKeyReused = hybrid.ErrKeyReused

	// ErrClosed means that the node is closed, or that the limit was removed.
	ErrClosed = hybrid.ErrClosed

	// ErrUndecided means that no owner could decide. The key may be within its limit, but the request must not pass.
	// Repeat it after Decision.RetryAfter. FallbackWait gives this error while the owner is silent. A node that is
	// not ready gives it with every fallback except FallbackAllow.
	ErrUndecided = hybrid.ErrUnavailable

	// ErrUnreachable means that the key's owner did not answer a call such as Peek, Refund or Commit in time.
	ErrUnreachable = hybrid.ErrUnreachable

	// ErrOverflow means that there is no room for a new key (see Config.Overflow). It also means no room for
	// another definition of Node.Resolve, other amounts of Limiter.With, a reservation, or an idempotency key.
	ErrOverflow = hybrid.ErrOverflow

	// ErrDeadline means that the context of a Wait ends before the request can pass.
	ErrDeadline = errs.ErrDeadline

	// ErrImpossible means that a Wait would never end: the cost is above the burst, or the rate is 0.
	// In mode Split, this node's share of the burst counts.
	ErrImpossible = errs.ErrImpossible

	// ErrUnknownReservation means that the id of a reservation is damaged or forged, or that the cluster has lost
	// the key's record.
	ErrUnknownReservation = hybrid.ErrUnknownReservation

	// ErrReservationExpired means that a reservation has ended more than an hour ago. Its tokens have come back.
	ErrReservationExpired = hybrid.ErrReservationExpired

	// ErrPermit means that a permit is no longer held. It was released, it has expired, or its node has ended.
	ErrPermit = hybrid.ErrPermit
)
