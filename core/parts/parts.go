// Package parts holds a node's engine, cluster and readiness. Package core changes them and the inspector reads them,
// so they live below both.
package parts

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/statefile"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Parts has the components of one node. core.Open sets the fields, and they do not change after it returns.
type Parts struct {
	// These fields are copied from core.Config. Zero still means the default.
	Name, HTTP, Version                 string
	SyncInterval, HandoffTimeout, Grace time.Duration
	Expect                              int
	IsInstance                          bool
	Logger                              *slog.Logger
	Grid                                clock.Grid // zero for a standalone node

	// Embedded is true for a node of Start, and false for the node of a server. Nobody supervises an embedded node, and
	// its program must keep serving, so such a node never ends by itself.
	Embedded bool

	// StateDirUnset is true for an embedded node that keeps counts, and whose program has neither named a directory for
	// them nor written "none".
	StateDirUnset bool

	Started time.Time // when the node was created

	Engine  *hybrid.Engine
	Cluster *cluster.Cluster // nil for a standalone node
	State   *statefile.Dir   // nil: nothing is kept on disk
	Topics  *fanout.Topics
	LimitSources

	Overrides published.Overrides // those of SetOverride
	Reloads   Reloads

	KeyForms KeyForms

	// WaitEnded is closed when the node no longer waits for its cluster or for backups, and so is ready: see AwaitReady.
	WaitEnded  chan struct{}
	backupWait atomic.Pointer[error] // why the backups are not complete yet; nil before the first check

	Leaving atomic.Bool // set when the node begins to close

	// Life is canceled when the node has ended. Its cause is that of the first call of End.
	Life context.Context
	End  context.CancelCauseFunc
}

// Reloads holds the counters of hybrid.ReloadStats. A node may have several reloaders, which share them.
type Reloads struct {
	Applied, Rejected atomic.Uint64
	Failing           atomic.Int64 // the reloaders whose last reload was rejected
	LastApplied       atomic.Pointer[time.Time]
}

// LimitSources knows where the limits of a node come from.
type LimitSources interface {
	// Published reports whether the definition in use was published.
	Published(limit string) bool
	// UsesDefault reports whether the definition in use is that of Define, or an instance's own.
	UsesDefault(limit string) bool
	// Adopted reports whether the definition in use is that of the instances.
	Adopted(limit string) bool
}

// Parents returns the parents that the limits of this node name, including its inline limits. "" stands for none.
func (p *Parts) Parents() map[string]bool {
	parents := map[string]bool{}
	for _, s := range p.Engine.Limits.Specs() {
		parents[s.Parent] = true
	}
	for _, l := range p.Engine.Limits.InlineHandles() {
		parents[l.Current().Parent] = true
	}
	return parents
}

// Err returns why the node has ended, or nil while it runs.
func (p *Parts) Err() error { return context.Cause(p.Life) }
