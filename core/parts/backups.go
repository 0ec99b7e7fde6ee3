package parts

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/nodeerr"
)

// A rolling restart stops the next node as soon as this one is ready. Any partition may have a new backup by then, also
// between two other members, and it would lose the records that are not copied yet. So a node that has joined polls
// all owners for their under-replicated partitions, and becomes ready when there are none.

const (
	backupsTopic = "jatah.backups"
	// maxBackupWait bounds the wait, because a backup that is full or unreachable must not block a deployment.
	maxBackupWait = time.Minute
	// backupPoll is the interval between two requests to a member, and backupTimeout the timeout of each.
	backupPoll    = 100 * time.Millisecond
	backupTimeout = time.Second
)

// backupStatus is one member's response on backupsTopic.
type backupStatus struct {
	Epoch           uint64 // of its membership view
	UnderReplicated int
}

// ServeBackups lets other members query the state of this node's backups. Call it before the node joins.
func (p *Parts) ServeBackups() {
	p.Topics.Handle(backupsTopic, func(context.Context, string, []byte) ([]byte, error) {
		epoch := p.Engine.Info().Epoch // read first, so that the count is never of an older view
		return wire.Marshal(&backupStatus{Epoch: epoch, UnderReplicated: p.Engine.UnderReplicated()}), nil
	})
}

// awaitBackups returns when no partition of the cluster is under-replicated, or after maxBackupWait, or when the node
// ends. It also returns in an outage, because this node may then be the only one that still serves.
func (p *Parts) awaitBackups() {
	ctx, cancel := context.WithTimeout(p.Life, maxBackupWait)
	defer cancel()
	confirmed := map[string]uint64{}
	for ctx.Err() == nil && p.Engine.HadLease(outageAfter) {
		err := p.checkBackups(ctx, confirmed)
		if err == nil {
			return
		}
		if ctx.Err() == nil { // a request that the deadline has interrupted says nothing about the member
			p.backupWait.Store(&err)
		}
		chans.Sleep(ctx.Done(), backupPoll)
	}
	if p.Err() == nil {
		p.Logger.Warn("ready without complete backups", "reason", errtext.Message(p.whyNotReplicated()))
	}
}

// whyNotReplicated says what awaitBackups is waiting for.
func (p *Parts) whyNotReplicated() error {
	if err := p.Cluster.View().LinkErr; err != nil {
		return nodeerr.Explain(nodeerr.ErrNotReady, "waiting for backups: %w", err)
	}
	if why := p.backupWait.Load(); why != nil {
		return nodeerr.Explain(nodeerr.ErrNotReady, "waiting for backups: %w", *why)
	}
	return nodeerr.Explain(nodeerr.ErrNotReady, "waiting for backups")
}

// checkBackups returns nil if all owners have complete backups in this node's membership view. It stops at the first
// owner that has not. confirmed holds, by owner, the epoch in which it need not be polled again. So in a large
// cluster that starts at once, each member sends about one request to each owner.
func (p *Parts) checkBackups(ctx context.Context, confirmed map[string]uint64) error {
	own := p.Engine.Health()
	// The members of a new cluster do not wait for backups. All of them would wait at once, so none would get traffic.
	if own.Epoch == 1 {
		return nil
	}
	for _, member := range own.Owners {
		if confirmed[member] == own.Epoch {
			continue
		}
		status, err := fanout.Ask[backupStatus](ctx, p.Topics, member, backupsTopic, nil, backupTimeout)
		switch {
		case err != nil:
			return fmt.Errorf("%s does not respond", member)
		case status.Epoch != own.Epoch:
			return fmt.Errorf("%s and this node do not agree on the members yet", member)
		case status.UnderReplicated > 0:
			return fmt.Errorf("%s has %d under-replicated partitions", member, status.UnderReplicated)
		}
		confirmed[member] = own.Epoch
	}
	return nil
}
