// Package kvhost is the contract between package kv and the engine that hosts it. It is separate from kv because the
// Redis port, which imports kv, has no use for it.
package kvhost

import (
	"github.com/jatah-io/jatah/hybrid/internal/env"
	"github.com/jatah-io/jatah/hybrid/internal/evict"
	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/stats"
	"github.com/jatah-io/jatah/internal/budget"
)

// Config is what kv.Values needs from the engine.
type Config struct {
	env.Env
	Network membership.Network // nil on a standalone node
	Members *membership.Members
	Owner   *owner.Owner
	Forward *forward.Client
	Evictor *evict.Evictor
	Budget  *budget.Budget
	Stats   *stats.Node
	Lease   int64 // the duration of an owner's lease

	Closed       func() bool
	ReplyTimeout func() int64               // how long a responsive member takes to answer, at most
	Stale        func(now, sent int64) bool // the sender of a request has stopped waiting for it

	// The engine's errors for kv.Call.Err.
	ErrClosed, ErrUnavailable, ErrUnreachable error
}
