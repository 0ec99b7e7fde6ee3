// Package core has the parts of a node that the root package shares with inspect and internal/inside.
package core

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/askall"
	"github.com/jatah-io/jatah/internal/node/statefile"
	"github.com/jatah-io/jatah/ring"
)

// Node has the parts of one node. jatah.Open sets the fields, and they do not change after it returns.
type Node struct {
	// These fields are copied from jatah.Config. Zero still means the default.
	Name, HTTP, Redis, Version  string
	SyncInterval, Settle, Grace time.Duration
	Expect                      int
	Logger                      *slog.Logger

	Engine  *hybrid.Engine
	Ring    ring.Config      // how the engine places keys
	Cluster *cluster.Cluster // nil: the node runs alone
	State   *statefile.Dir   // nil: nothing is kept on disk
	Topics  *askall.Topics
	Leaving atomic.Bool // set when the node begins to close

	RedisStats atomic.Value // a func() inspect.RedisStats, which redisapi.New stores

	Ready       func() error            // jatah.Node.Ready
	Limits      func() map[string]any   // each jatah.Limit by name
	InlineSpecs func() []hybrid.Spec    // the limits that recent requests have defined
	Published   func(limit string) bool // whether the definition in use was published
}

// Settled reports whether the node is ready, or has been ready before.
func (n *Node) Settled() bool {
	select {
	case <-n.Engine.Ready():
		return true
	default:
		return false
	}
}

// Watcher turns the changes of a node into events. Package inspect makes it, and the root package drives it.
type Watcher struct {
	View func(*cluster.View, time.Time) // takes in a new list of members
	Run  func()                         // watches the engine until Stop is called
	Stop func()
}

// MinMemory is the smallest jatah.Config.MaxMemory, in bytes. Tables grow in blocks that are too large for less.
const MinMemory = 8 << 20

// Root has unexported functions of the root package, which sets them at init. This package cannot name the root's
// types. Package inside restores them at its own init, so a mismatch fails every test at once.
var Root struct {
	Node, Limiter, Terms, HighestCost, AppendBatch, TakeAll, Correct, Undo, AcquireFor, Queued, Equal, ParseLimit any
}
