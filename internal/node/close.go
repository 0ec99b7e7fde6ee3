package node

import (
	"context"
	"errors"
	"time"

	"github.com/jatah-io/jatah/hybrid"
)

// leaveTimeout bounds Close: the hand-off and the announcement.
const leaveTimeout = 5 * time.Second

// Close hands the node's keys to the other members, and leaves the cluster. It takes at most about five seconds.
// Calling it again does no harm.
//
// Stop sending requests first. Calls of [Limiter.Wait] end with ErrClosed at once, and takes do so after the hand-off.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	return n.Shutdown(ctx)
}

// Shutdown is like [Node.Close], but ctx sets the deadline. If the hand-off is not complete by then, the other members
// use their backups of the keys.
func (n *Node) Shutdown(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.watcher.Stop()
		n.endWaits()
		if n.parts.Cluster != nil {
			n.closeErr = n.leave(ctx)
		}
		n.parts.Engine.Close()
		if n.parts.State != nil {
			n.closeErr = errors.Join(n.closeErr, n.parts.State.Close())
		}
		n.end(hybrid.ErrClosed)
	})
	return n.closeErr
}

// endWaits marks the node as leaving, and ends all calls of Limiter.Wait.
func (n *Node) endWaits() {
	n.defining.Lock()
	defer n.defining.Unlock()
	n.parts.Leaving.Store(true)
	n.parts.Engine.EndWaits()
}

// leave hands the keys over, and tells the other members.
func (n *Node) leave(ctx context.Context) error {
	n.watcher.HandOver(ctx)
	n.parts.Engine.Leave()
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for !n.parts.Engine.Left() && ctx.Err() == nil && n.Err() == nil {
		<-poll.C
	}
	if ctx.Err() != nil {
		n.cfg.Logger.Warn("left before the hand-off was complete; the new owners use the backups of the keys")
	}
	// Close the engine first. No owner answers a node that has left, so nobody would pay for its fallback's takes.
	n.cancelProbes()
	n.parts.Engine.Close()
	return errors.Join(n.parts.Cluster.Leave(ctx), n.parts.Cluster.Close())
}
