// Package node has the parts of a node that the root package shares with package inspect. The packages below it
// implement features of the root package, such as waiting and state files.
package node

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/cluster/askall"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/statefile"
)

// Parts are the parts of one node. jatah.Open sets the fields, and they do not change after it returns.
type Parts struct {
	// These fields are copied from jatah.Config. Zero still means the default.
	Name, HTTP, Redis, Version  string
	SyncInterval, Settle, Grace time.Duration
	Expect                      int
	Logger                      *slog.Logger

	Engine  *hybrid.Engine
	Cluster *cluster.Cluster // nil: the node runs alone
	State   *statefile.Dir   // nil: nothing is kept on disk
	Topics  *askall.Topics
	Leaving atomic.Bool // set when the node begins to close

	Ready     func() error            // jatah.Node.Ready
	Published func(limit string) bool // whether the definition in use was published
}

// Settled reports whether the node is ready, or has been ready before.
func (p *Parts) Settled() bool {
	select {
	case <-p.Engine.Ready():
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
