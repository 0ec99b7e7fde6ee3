package node

import (
	"context"
	"errors"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// leaveTimeout bounds Close: the handoff and the announcement.
const leaveTimeout = 5 * time.Second

// Close is Shutdown with a timeout of five seconds.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	return n.Shutdown(ctx)
}

// Shutdown hands off the node's keys until ctx ends, and leaves the cluster.
func (n *Node) Shutdown(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.inspector.Stop()
		n.bans.Close()
		n.endWaits()
		if n.core.Cluster != nil {
			n.closeErr = n.leave(ctx)
		}
		n.core.Engine.Close()
		if n.core.State != nil {
			n.closeErr = errors.Join(n.closeErr, n.core.State.Close())
		}
		n.end(hybrid.ErrClosed)
	})
	return n.closeErr
}

// endWaits marks the node as leaving, and ends all calls of Limiter.Wait.
func (n *Node) endWaits() {
	n.registry.Exclusively(func() {
		n.core.Leaving.Store(true)
		n.core.Engine.EndWaits()
	})
}

// leave hands off the keys, and notifies the other members.
func (n *Node) leave(ctx context.Context) error {
	n.inspector.HandOffDenials(ctx)
	n.core.Engine.Leave()
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for !n.core.Engine.Left() && ctx.Err() == nil && n.Err() == nil {
		<-poll.C
	}
	if ctx.Err() != nil {
		n.cfg.Logger.Warn("left before the handoff was complete; the new owners use the backups of the keys")
	}
	// Close the engine first. No owner responds to a node that has left, so nobody would pay for its fallback's takes.
	n.cancelProbes()
	n.core.Engine.Close()
	return errors.Join(n.core.Cluster.Leave(ctx), n.core.Cluster.Close())
}
