package parts

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/wire"
)

// A rolling restart stops the next node as soon as this one is ready. Any partition may have a new backup by then, also
// between two other members, and it would lose the records that are not copied yet. So a node that has joined polls
// all members for their under-replicated partitions, and becomes ready when there are none.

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
func (p *Node) ServeBackups() {
	p.Topics.Handle(backupsTopic, func(context.Context, string, []byte) ([]byte, error) {
		epoch := p.Engine.Info().Epoch // read first, so that the count is never of an older view
		return wire.Marshal(&backupStatus{Epoch: epoch, UnderReplicated: p.Engine.UnderReplicated()}), nil
	})
}

// AwaitBackups closes p.Replicated when the node has joined and no partition of the cluster is under-replicated, or
// maxBackupWait after the join. It returns then, or when done is closed.
func (p *Node) AwaitBackups(done <-chan struct{}) {
	for _, joined := range []<-chan struct{}{p.Engine.Ready(), p.Restored()} {
		select {
		case <-joined:
		case <-done:
			return
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxBackupWait)
	defer cancel()
	confirmed := map[string]uint64{}
	for ctx.Err() == nil {
		err := p.checkBackups(ctx, confirmed)
		if err == nil {
			close(p.Replicated)
			return
		}
		if ctx.Err() == nil { // a request that the deadline has interrupted says nothing about the member
			p.backupWait.Store(&err)
		}
		select {
		case <-time.After(backupPoll):
		case <-ctx.Done():
		case <-done:
			return
		}
	}
	p.Logger.Warn("ready without complete backups", "after", maxBackupWait, "reason", errtext.Plain(p.whyNotReplicated()))
	close(p.Replicated)
}

// whyNotReplicated says what AwaitBackups is waiting for.
func (p *Node) whyNotReplicated() error {
	if err := p.Cluster.View().LinkErr; err != nil {
		return errs.Explain(errs.ErrAwaitsBackups, "waiting for backups: %w", err)
	}
	if why := p.backupWait.Load(); why != nil {
		return errs.Explain(errs.ErrAwaitsBackups, "waiting for backups: %w", *why)
	}
	return errs.Explain(errs.ErrAwaitsBackups, "waiting for backups")
}

// checkBackups returns nil if all members have complete backups in this node's membership view. It stops at the first
// member that has not. confirmed holds, by member, the epoch in which it need not be polled again. So a large
// cluster that starts at once sends about one request for each pair of members.
func (p *Node) checkBackups(ctx context.Context, confirmed map[string]uint64) error {
	own := p.Engine.Health()
	for _, member := range own.Members {
		if confirmed[member] == own.Epoch {
			continue
		}
		status, err := p.fetchBackups(ctx, member)
		switch {
		case err != nil:
			return fmt.Errorf("%s does not respond", member)
		case status.Epoch != own.Epoch:
			return fmt.Errorf("%s has a different membership view", member)
		case status.UnderReplicated > 0:
			return fmt.Errorf("%s has %d under-replicated partitions", member, status.UnderReplicated)
		}
		confirmed[member] = own.Epoch
	}
	return nil
}

func (p *Node) fetchBackups(ctx context.Context, member string) (status backupStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	answer, err := p.Topics.Call(ctx, member, backupsTopic, nil)
	if err == nil {
		err = wire.Unmarshal(answer, &status)
	}
	return status, err
}
