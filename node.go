package jatah

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/cluster/askall"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/statefile"
	"github.com/jatah-io/jatah/ring"
)

// Node is one member of a cluster, or a limiter for one process. Make it with [Start], and end it with [Node.Close].
// It is safe for concurrent use.
type Node struct {
	cfg     Config
	parts   *node.Parts
	inspect *inspect.Node
	watch   node.Watcher

	cause    atomic.Pointer[error] // the result of Err
	done     chan struct{}         // closed when cause is set
	close    sync.Once
	closeErr error
	hangUp   context.CancelFunc // ends the engine's probes

	defining sync.Mutex // allows one change of limits at a time, and guards own and catalog
	limiters *xsync.Map[string, *Limiter]
	own      map[string]bool // the limits that Config.Limits, Limit and SetLimits have defined
	catalog  *catalog
}

// Start makes a node, joins its cluster, and returns when the node is ready to decide. ctx bounds only the start.
//
// A node alone is ready at once. Joining a running cluster takes a moment. A new cluster needs about two seconds.
// If most hosts of Config.Join are silent, Start waits for up to Config.Grace.
//
// The error is ErrConfig, ErrLimit, an error of the network, or the context's error.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	n, err := Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := n.WaitReady(ctx); err != nil {
		_ = n.Close()
		return nil, err
	}
	return n, nil
}

// Open is like [Start], but does not wait until the node is ready. Use it to answer health checks meanwhile. Requests
// may end with ErrUndecided until [Node.Ready] returns nil.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := validateAll(cfg.Limits); err != nil { // fail now, and not after the seeds have answered
		return nil, err
	}
	n := newNode(cfg)
	if cfg.alone() {
		if err := n.openEngine(nil, cluster.Config{}.Ring, 0); err != nil {
			return nil, err
		}
		n.runState()
		n.parts.Engine.Run()
		go n.watch.Run()
		return n, nil
	}
	cc := cfg.cluster()
	cc.Register = n.catalog.register
	net := network{n: n}
	net.ctx, n.hangUp = context.WithCancel(context.Background())
	_, err = cluster.Start(ctx, cc, cluster.Events{
		// The engine is made only now, because the cluster that was found decides how keys are placed.
		Ring: func(r ring.Config) error { return n.openEngine(net, r, smallMessage) },
		Joining: func(c *cluster.Cluster) {
			n.parts.Cluster = c
			n.parts.Topics.Connect(c)
			n.parts.Engine.Fit(c.MaxMessage())
			n.runState()
		},
		View: func(v *cluster.View) {
			if n.setView(v); v.Seq == 1 {
				n.parts.Engine.Run()
			}
		},
		Packet:  func(from string, msg []byte) { n.parts.Engine.Receive(from, msg) },
		Request: func(from string, msg []byte, reply func([]byte)) { n.parts.Engine.Serve(from, msg, reply) },
		Urgent:  func(from string, msg []byte) { n.parts.Engine.ReceiveUrgent(from, msg) },
		Call:    n.parts.Topics.Serve,
		Down:    n.end,
	})
	if err != nil {
		if n.parts.State != nil {
			n.parts.State.Abandon()
		}
		return nil, err
	}
	go n.watch.Run()
	return n, nil
}

func newNode(cfg Config) *Node {
	n := &Node{cfg: cfg, done: make(chan struct{}), limiters: xsync.NewMap[string, *Limiter](), own: map[string]bool{}}
	n.parts = &node.Parts{
		Name: cfg.Node, HTTP: cfg.HTTP, Redis: cfg.Redis, Version: cfg.Version, Logger: cfg.Logger,
		SyncInterval: cfg.SyncInterval, Settle: cfg.Settle, Grace: cfg.Grace, Expect: cfg.Expect,
		Ready: n.Ready,
	}
	n.parts.Topics = askall.New(cfg.Node, n.parts.Leaving.Load)
	n.inspect, n.watch = inspect.New(n.parts)
	n.catalog = newCatalog(n)
	n.parts.Published = n.catalog.Published
	return n
}

// openEngine makes the engine before the node is a member. The engine gets Config.Limits, the state file and the
// published limits. Config.Limits come first, or a published limit of the same name would resize the restored keys.
func (n *Node) openEngine(net hybrid.Network, r ring.Config, maxMessage int) error {
	e := hybrid.New(n.cfg.hybrid(net, r, maxMessage))
	n.defining.Lock()
	n.parts.Engine = e
	n.defining.Unlock()
	if err := n.SetLimits(n.cfg.Limits...); err != nil {
		return err
	}
	return n.openState()
}

func (n *Node) openState() (err error) {
	if n.cfg.StateDir != "" {
		n.parts.State, err = statefile.Open(statefile.Config{
			Dir: n.cfg.StateDir, Node: n.cfg.Node, Cluster: n.cfg.Cluster, Interval: n.cfg.StateInterval,
			Engine: n.parts.Engine, Register: n.catalog.register, Changes: n.catalog.changes, Restored: n.syncAllPublished,
			SyncInterval: cmp.Or(n.cfg.SyncInterval, defaultSync), Alone: n.cfg.alone(), Logger: n.cfg.Logger,
		})
	}
	n.syncAllPublished()
	return err
}

// runState starts the writing of the state file. Call it before the node decides.
func (n *Node) runState() {
	if n.parts.State != nil {
		n.parts.State.Run()
	}
}

// network carries the engine's messages over the cluster. The cluster is set before the engine knows any member.
type network struct {
	n   *Node
	ctx context.Context
}

func (w network) Send(to string, msg []byte) error { return w.n.parts.Cluster.Send(to, msg) }

func (w network) SendUrgent(to string, msg []byte) error {
	return w.n.parts.Cluster.SendUrgent(to, msg)
}

func (w network) Dead(name string, process uint64) bool {
	return w.n.parts.Cluster.Dead(w.ctx, name, process)
}

func (w network) Request(to string, msg []byte, done func([]byte, error)) error {
	return w.n.parts.Cluster.Request(to, msg, done)
}

func (n *Node) setView(v *cluster.View) {
	hv := hybrid.View{Alive: map[string]uint64{}, Reached: v.Reached, Settle: v.Settle, Grace: grace(v.Grace)}
	for _, m := range v.Members {
		hv.Alive[m.Name] = m.Process()
	}
	for _, l := range v.Lost {
		hv.Lost = append(hv.Lost, hybrid.Lost{Name: l.Name, Left: l.Left})
	}
	n.parts.Engine.SetView(hv)
	n.watch.View(v, time.Now())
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

// Ready returns nil if the node can decide. Otherwise the error says why not. Use it for a readiness probe.
func (n *Node) Ready() error {
	switch down := n.Err(); {
	case down != nil && !errors.Is(down, ErrClosed):
		return fmt.Errorf("%w: %w", errs.ErrNotReady, down)
	case n.parts.Leaving.Load():
		return fmt.Errorf("%w: leaving the cluster", errs.ErrNotReady)
	case n.parts.Settled() && !n.restored():
		return fmt.Errorf("%w: reading the state files of former nodes", errs.ErrNotReady)
	case n.parts.Settled():
		return nil
	}
	v := n.parts.Cluster.View()
	switch {
	case n.cfg.Expect >= 2*len(v.Members):
		return fmt.Errorf("%w: %d of the %d nodes of Config.Expect (cluster.expect) have met; start more than half",
			errs.ErrNotReady, len(v.Members), n.cfg.Expect)
	case !v.Reached:
		return fmt.Errorf("%w: most seeds do not answer yet; start the other nodes, or correct Config.Join "+
			"(cluster.join). Without an answer this node starts its own cluster after Config.Grace", errs.ErrNotReady)
	}
	return fmt.Errorf("%w: waiting for a place in the member table", errs.ErrNotReady)
}

// restoredSignal returns a channel that is closed when the state files that the node starts with are in use.
func (n *Node) restoredSignal() <-chan struct{} {
	if n.parts.State == nil {
		return n.parts.Engine.Ready()
	}
	return n.parts.State.Ready()
}

func (n *Node) restored() bool {
	select {
	case <-n.restoredSignal():
		return true
	default:
		return false
	}
}

// WaitReady blocks until a node from [Open] is ready. It fails if the node or ctx ends first. The error says why the
// node is not ready, and wraps the context's error if there is one.
func (n *Node) WaitReady(ctx context.Context) error {
	for _, ready := range []<-chan struct{}{n.parts.Engine.Ready(), n.restoredSignal()} {
		select {
		case <-ready:
		case <-n.done:
		case <-ctx.Done():
			if err := n.Ready(); err != nil {
				return fmt.Errorf("%w: %w", err, ctx.Err())
			}
		}
	}
	return n.Ready()
}

// Done returns a channel that is closed when the node has ended. [Node.Err] then says why.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns nil while the node runs, and ErrClosed after Close.
//
// In two rare cases a node drops out of its cluster by itself, and the error wraps ErrConfig. Close such a node,
// and start a new one. The cases are:
//
//   - Another process holds the node's name after a network partition.
//   - The node has met an older cluster that began with another first secret: see [cluster.ApartError].
func (n *Node) Err() error {
	if err := n.cause.Load(); err != nil {
		return *err
	}
	return nil
}

// end records the first reason why the node has ended.
func (n *Node) end(cause error) {
	if n.cause.CompareAndSwap(nil, &cause) {
		close(n.done)
	}
}

// Inspect gives access to the members, counters, top keys, events and health checks of the node and its cluster.
func (n *Node) Inspect() *inspect.Node { return n.inspect }

// Engine returns the engine that makes the node's decisions. A server for another protocol may need it, as package
// redisapi does. The node runs and closes the engine. Define limits through the node.
func (n *Node) Engine() *hybrid.Engine { return n.parts.Engine }

// Topics lets a program put its own questions to all members of the cluster, and answer them.
func (n *Node) Topics() *askall.Topics { return n.parts.Topics }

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
		return fmt.Errorf("%w: this node is alone, and has nothing to encrypt", ErrConfig)
	}
	before := n.secrets()
	if err := n.parts.Cluster.SetSecrets(secrets); err != nil {
		return err
	}
	if after := n.secrets(); fmt.Sprint(before) != fmt.Sprint(after) {
		n.cfg.Logger.Info("secrets changed", "uses", after[0], "accepts", after, "before", before)
	}
	return nil
}

// secrets returns the fingerprints of this node's secrets.
func (n *Node) secrets() (list []string) {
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
func (n *Node) Forget(_ context.Context, name string) error {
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
	return n.parts.Cluster.Forget(name)
}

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
	n.close.Do(func() {
		n.watch.Stop()
		n.endWaits()
		if n.parts.Cluster != nil {
			n.closeErr = n.leave(ctx)
		}
		n.parts.Engine.Close()
		if n.parts.State != nil {
			n.closeErr = errors.Join(n.closeErr, n.parts.State.Close())
		}
		n.end(ErrClosed)
	})
	return n.closeErr
}

// endWaits marks the node as leaving, and ends all calls of Limiter.Wait.
func (n *Node) endWaits() {
	n.defining.Lock()
	defer n.defining.Unlock()
	n.parts.Leaving.Store(true)
	n.limiters.Range(func(_ string, l *Limiter) bool {
		l.endWaits()
		return true
	})
	for _, l := range n.parts.Engine.InlineHandles() {
		limiterOf(l).endWaits()
	}
}

// leave hands the keys over, and tells the other members.
func (n *Node) leave(ctx context.Context) error {
	n.parts.Engine.Leave()
	t := time.NewTicker(2 * time.Millisecond)
	defer t.Stop()
	for !n.parts.Engine.Left() && ctx.Err() == nil && n.Err() == nil {
		<-t.C
	}
	if ctx.Err() != nil {
		n.cfg.Logger.Warn("left before the hand-off was complete; the new owners use the backups of the keys")
	}
	// Close the engine first. No owner answers a node that has left, so nobody would pay for its fallback's takes.
	n.hangUp()
	n.parts.Engine.Close()
	return errors.Join(n.parts.Cluster.Leave(ctx), n.parts.Cluster.Close())
}

// smallMessage fits into any packet. It is the bound until the cluster reports the real size.
const smallMessage = 600
