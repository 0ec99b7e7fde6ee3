// Package kv is the key-value store behind the Redis port.
//
// The package is part of Jatah's engine, and has no compatibility promise. Applications use package jatah.
//
// A value is opaque bytes with an expiry. Values are records in the same store as the keys of limits, so every node
// replicates, hands off, saves and expires them, whether or not it serves the port. A [Call] carries an opaque
// request to the one member that owns all values, whose [Handler] reads and changes them through [Records].
//
// # Invariants
//
//   - An operation commits all its changes or none. It commits only if this node has owned its partitions since the
//     first read, and still has its lease.
//   - A deleted or expired value stays as a record for long enough that an older copy cannot bring it back.
//
// # Locks
//
// The package has no mutex of its own. Records.Commit locks its partitions of the store in ascending order, and is
// the only code that holds more than one. No lock is held while a Handler runs.
//
// Times are nanoseconds on this node's clock, unless a comment says otherwise.
package kv

import (
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Values is one node's part of the store. Get it from hybrid.Engine.Values. It is safe for concurrent use.
type Values struct {
	Layout // the engine sets it before Init

	cfg     kvhost.Config
	handler atomic.Pointer[Handler]      // nil before Serve
	save    atomic.Pointer[func() error] // nil without a state file
}

// Init connects v to the engine. Only the engine calls it.
func (v *Values) Init(cfg kvhost.Config) { v.cfg = cfg }

// A Handler executes a request at the owner, and appends its answer to reply. It may run concurrently.
//
// A handler calls Values.Begin, reads keys, and returns the result of Records.Commit.
// Unless it has committed, its answer is discarded and the request is retried, perhaps on another node.
// So a handler must have no effect except through its commit.
type Handler func(request, reply []byte) (answer []byte, committed bool)

// Serve sets the handler of this node. Call it once, on every member.
func (v *Values) Serve(h Handler) { v.handler.Store(&h) }

// handle runs this node's handler. The answer is valid only if the status is OK.
func (v *Values) handle(request, reply []byte) ([]byte, owner.Status) {
	h := v.handler.Load()
	if h == nil {
		return nil, owner.Denied
	}
	answer, committed := (*h)(request, reply)
	if !committed {
		return nil, owner.Retry
	}
	return answer, owner.OK
}

// SaveWith sets the function that writes the node's state file. Records.AwaitClear calls it, perhaps concurrently.
func (v *Values) SaveWith(save func() error) { v.save.Store(&save) }

// Owner returns the name of the member that owns the values, or "" until the node has a membership view.
func (v *Values) Owner() string {
	if o := v.cfg.Members.Routes().Owners[v.RingPartitions]; o != nil {
		return o.Name
	}
	return ""
}

// Len returns the number of values that this node owns. Deleted and expired ones count until they are evicted.
func (v *Values) Len() int {
	records := map[string]int{}
	v.cfg.Owner.Store.Count(records)
	sum := 0
	for space := range spaces {
		sum += records[tableOf(space)]
	}
	return sum
}
