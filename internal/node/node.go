package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/parts"
)

// Node is one member of a cluster, or a limiter for one process. Make it with [Start], and end it with [Node.Close].
// It is safe for concurrent use.
type Node struct {
	cfg     Config
	parts   *parts.Node
	inspect *inspect.Node
	watcher parts.Watcher

	done         chan struct{} // closed when the node has ended
	closeOnce    sync.Once
	closeErr     error
	cancelProbes context.CancelFunc // ends the engine's probes of silent members

	defining sync.Mutex // allows one change of limits at a time, and guards own and catalog
	limiters lazymap.Map[string, *hybrid.Limit]
	own      map[string]bool // the limits that Config.Limits, Limit and SetLimits have defined
	catalog  *catalog
}

// Name returns the node's name: Config.Node, or its default.
func (n *Node) Name() string { return n.cfg.Node }

// Addr returns the address that other nodes can put into Config.Join. It is empty if the node runs alone.
func (n *Node) Addr() string {
	if n.parts.Cluster == nil {
		return ""
	}
	return n.parts.Cluster.Addr().String()
}

// Ready returns nil if the node is ready. Otherwise the error says why not. Use it for a readiness probe.
//
// A node is ready when it can decide, and every partition of the cluster that can have a backup has a complete one.
// So a rolling restart may then stop the next node. The node waits at most 60 s for the backups, and logs a warning if
// they are still incomplete. It decides requests meanwhile. A ready node stays ready until it leaves or ends.
func (n *Node) Ready() error { return n.parts.Ready() }

// WaitReady blocks until [Node.Ready] returns nil. It fails if the node or ctx ends first. The error says why the node
// is not ready, and wraps the context's error if there is one.
func (n *Node) WaitReady(ctx context.Context) error {
	return n.await(ctx, n.Ready, n.parts.Engine.Ready(), n.parts.Restored(), n.parts.Replicated)
}

// await returns the result of check when all signals are closed, or when the node or ctx has ended.
func (n *Node) await(ctx context.Context, check func() error, signals ...<-chan struct{}) error {
	for _, signal := range signals {
		select {
		case <-signal:
		case <-n.done:
		case <-ctx.Done():
			if err := check(); err != nil {
				return fmt.Errorf("%w: %w", err, ctx.Err())
			}
		}
	}
	return check()
}

// Done returns a channel that is closed when the node has ended. [Node.Err] then says why.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns nil while the node runs, and ErrClosed after Close.
//
// In two rare cases a node drops out of its cluster by itself, and the error wraps ErrConfig. Close such a node,
// and start a new one. The cases are:
//
//   - Another process holds the node's name after a network partition.
//   - The node has met an older cluster that began with another first secret: see [cluster.HashSeedError].
func (n *Node) Err() error { return n.parts.Err() }

// end records the first reason why the node has ended.
func (n *Node) end(cause error) {
	if first := n.parts.End(cause); first {
		close(n.done)
	}
}

// Inspect gives access to the members, counters, top keys, events and health checks of the node and its cluster.
func (n *Node) Inspect() *inspect.Node { return n.inspect }

// Engine returns the engine that makes the node's decisions. A server for another protocol may need it, as package
// server/redis does. The node runs and closes the engine. Define limits through the node.
func (n *Node) Engine() *hybrid.Engine { return n.parts.Engine }

// Topics lets a program put its own questions to all members of the cluster, and answer them. It also works on a node
// alone.
func (n *Node) Topics() *fanout.Topics { return n.parts.Topics }

// SetSecrets replaces Config.Secrets while the node runs.
//
// Change a secret in three steps, so that no packet is lost. Finish each step on all nodes before the next. First add
// the new secret after the old one. Then put the new one first. Then remove the old one. [inspect.MemberInfo] shows
// how far each member is.
//
// The error is ErrClosed, or ErrConfig for a bad list. To turn encryption on or off, you must stop all nodes.
func (n *Node) SetSecrets(secrets ...[]byte) error {
	if n.parts.Cluster == nil {
		if len(secrets) == 0 {
			return nil
		}
		return fmt.Errorf("%w: this node is alone, and has nothing to encrypt", cluster.ErrConfig)
	}
	before := n.fingerprints()
	if err := n.parts.Cluster.SetSecrets(secrets); err != nil {
		return err
	}
	if after := n.fingerprints(); !slices.Equal(before, after) {
		n.cfg.Logger.Info("secrets changed", "uses", after[0], "accepts", after, "before", before)
	}
	return nil
}

// fingerprints returns the fingerprints of this node's secrets.
func (n *Node) fingerprints() (list []string) {
	for _, s := range n.parts.Cluster.Secrets() {
		list = append(list, cluster.Fingerprint(s))
	}
	return list
}

// Forget tells all nodes that a failed member is dead. Nodes that have lost their majority then need not wait for
// Config.Grace. The error is ErrInvalid if the member is alive or unknown.
//
// Call it only if the member is gone for good. If it still runs behind a network partition, both sides allow the whole
// limit.
func (n *Node) Forget(ctx context.Context, name string) error {
	if name == n.cfg.Node {
		return fmt.Errorf("%w: %q is this node", errs.ErrAlive, name)
	}
	if n.parts.Cluster == nil {
		return fmt.Errorf("%w: %q; this node is alone", errs.ErrUnknownNode, name)
	}
	v := n.parts.Cluster.View()
	if _, alive := v.Member(name); alive {
		return fmt.Errorf("%w: %q; stop it first", errs.ErrAlive, name)
	}
	if !slices.ContainsFunc(v.Lost, func(l cluster.Lost) bool { return l.Name == name }) {
		return fmt.Errorf("%w: %q", errs.ErrUnknownNode, name)
	}
	if err := n.parts.Cluster.Forget(name); err != nil {
		return err
	}
	n.inspect.NoteChange(ctx, inspect.Change{Action: inspect.MemberForgotten, Text: fmt.Sprintf("member %q", name)})
	return nil
}
