package jatah

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/ring"
)

// Node is one member of a cluster, or a node alone. Make it with Start. Safe for any number of goroutines.
type Node struct {
	ring ring.Config

	cfg     Config
	e       *hybrid.Engine
	c       *cluster.Cluster // nil: alone
	leaving atomic.Bool
	down    atomic.Pointer[error]
	downed  chan struct{} // closed when down is set
	state   *state        // nil: nothing is kept
	close   sync.Once
	err     error
	hangUp  context.CancelFunc // ends the engine's probes

	defining sync.Mutex // one definition or removal at a time, so that a limiter fits its limit
	limiters *xsync.Map[string, *Limiter]
	topics   topics
	exams    exams
	began    time.Time
	events   eventLog
	watch    *watcher
	own      map[string]bool // the limits that Config.Limits, Limit and SetLimits defined
	pub      *published
}

// Start makes a node and joins its cluster. It returns when the node is ready to decide: a moment after it has joined
// a living cluster, or about two seconds after a new one starts. If most hosts of Join are silent, it waits for up to
// Config.Grace. ctx bounds the start only.
// Errors: ErrConfig, ErrNameTaken, ErrMismatch, ErrSecret, ErrLimit as from SetLimits, what the network says about
// Bind, or the context's.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	n, err := Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := n.Wait(ctx); err != nil {
		_ = n.Close()
		return nil, err
	}
	return n, nil
}

// Open is Start without the wait: until the node is ready, requests may end with ErrUndecided.
// See Ready and Wait.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if _, err := specsOf(cfg.Limits); err != nil { // at once: the engine is made only after the seeds have answered
		return nil, err
	}
	n := &Node{cfg: cfg, downed: make(chan struct{}), limiters: xsync.NewMap[string, *Limiter](), own: map[string]bool{},
		topics: newTopics(), began: time.Now()}
	n.topics.set(topTopic, n.answerTop)
	n.topics.set(doctorTopic, n.answerDoctor)
	n.topics.set(statsTopic, n.answerStats)
	n.watch = newWatcher(&n.events)
	n.Note(Event{Kind: EventStarted, Node: cfg.Node, Text: cfg.Node + " started"})
	n.pub = newPublished(n)
	if cfg.alone() {
		if err := n.openEngine(nil, cluster.Config{}.Ring, 0); err != nil {
			return nil, err
		}
		n.runState()
		n.e.Run()
		go n.watch.run(n)
		return n, nil
	}
	cc := cfg.cluster()
	cc.Register = n.pub.reg
	net := network{n: n}
	net.ctx, n.hangUp = context.WithCancel(context.Background())
	_, err = cluster.Start(ctx, cc, cluster.Events{
		// Not before, as where a key belongs depends on the cluster that was found.
		Ring: func(r ring.Config) error { return n.openEngine(net, r, smallMessage) },
		Joining: func(c *cluster.Cluster) {
			n.c = c
			n.e.Fit(c.MaxMessage())
			n.runState()
		},
		View: func(v *cluster.View) {
			if n.setView(v); v.Seq == 1 {
				n.e.Run()
			}
		},
		Packet:  func(from string, msg []byte) { n.e.Receive(from, msg) },
		Request: func(from string, msg []byte, reply func([]byte)) { n.e.Serve(from, msg, reply) },
		Urgent:  func(from string, msg []byte) { n.e.ReceiveUrgent(from, msg) },
		Call:    n.answerCall,
		Down: func(err error) {
			n.down.Store(&err)
			close(n.downed)
		},
	})
	if err != nil {
		n.abandonState()
		return nil, err
	}
	go n.watch.run(n)
	return n, nil
}

// openEngine makes the engine before the node is a member. The engine gets Config.Limits, the state file and the
// published limits. Config.Limits come first, or a published limit of the same name would resize the restored keys.
func (n *Node) openEngine(net hybrid.Network, r ring.Config, maxMessage int) error {
	e := hybrid.New(n.cfg.hybrid(net, r, maxMessage))
	n.defining.Lock()
	n.e, n.ring = e, r
	n.defining.Unlock()
	if err := n.SetLimits(n.cfg.Limits...); err != nil {
		return err
	}
	return n.openState()
}

// network carries the engine's messages over the cluster. Node.c is set before the engine knows any member.
type network struct {
	n   *Node
	ctx context.Context
}

func (w network) Send(to string, msg []byte) error { return w.n.c.Send(to, msg) }

func (w network) SendUrgent(to string, msg []byte) error { return w.n.c.SendUrgent(to, msg) }

func (w network) Dead(name string, process uint64) bool {
	return w.n.c.Dead(w.ctx, name, process)
}

func (w network) Request(to string, msg []byte, done func([]byte, error)) error {
	return w.n.c.Request(to, msg, done)
}

func (n *Node) setView(v *cluster.View) {
	hv := hybrid.View{Alive: map[string]uint64{}, Reached: v.Reached, Settle: v.Settle, Grace: grace(v.Grace)}
	for _, m := range v.Members {
		hv.Alive[m.Name] = m.Process()
	}
	for _, l := range v.Lost {
		hv.Lost = append(hv.Lost, hybrid.Lost{Name: l.Name, Left: l.Left})
	}
	n.e.SetView(hv)
	n.watch.view(v, time.Now())
}

// Name is the node's name.
func (n *Node) Name() string { return n.cfg.Node }

// Addr is the address of the cluster's traffic; empty where the node is alone.
func (n *Node) Addr() string {
	if n.c == nil {
		return ""
	}
	return n.c.Addr().String()
}

// Ready is nil when the node can decide, or says why it cannot.
func (n *Node) Ready() error {
	switch down := n.down.Load(); {
	case down != nil:
		return fmt.Errorf("%w: %w", ErrNotReady, *down)
	case n.leaving.Load():
		return fmt.Errorf("%w: leaving the cluster", ErrNotReady)
	case n.settled():
		return nil
	}
	v := n.c.View()
	switch {
	case n.cfg.Expect >= 2*len(v.Members):
		return fmt.Errorf("%w: %d of the %d nodes of Config.Expect (cluster.expect) have met; start more than half",
			ErrNotReady, len(v.Members), n.cfg.Expect)
	case !v.Reached:
		return fmt.Errorf("%w: most seeds do not answer yet; start the other nodes, or correct Config.Join "+
			"(cluster.join). Without an answer this node founds a cluster after Config.Grace", ErrNotReady)
	}
	return fmt.Errorf("%w: waiting for a place in the member table", ErrNotReady)
}

// settled says that the node has been ready, now or before.
func (n *Node) settled() bool {
	select {
	case <-n.e.Ready():
		return true
	default:
		return false
	}
}

// Wait returns when the node is ready. Otherwise its error wraps ErrNotReady, and the context's error if that ended.
func (n *Node) Wait(ctx context.Context) error {
	select {
	case <-n.e.Ready():
	case <-n.downed:
		return n.Ready()
	case <-ctx.Done():
		if err := n.Ready(); err != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	return nil
}

// Limit defines a limit, or changes the one of the same name while it is in use: what was used stays used. Only a
// change to or from mode split starts keys anew, so one more burst may pass. A Parent must be defined here already.
// On this node the limit replaces a published one of its name: see Publish. The error wraps ErrLimit.
func (n *Node) Limit(l Limit) (*Limiter, error) {
	s, err := l.spec()
	if err != nil {
		return nil, err
	}
	n.defining.Lock()
	defer n.defining.Unlock()
	if n.leaving.Load() {
		return nil, ErrClosed
	}
	if n.mustMakeWay(&s) {
		if errs := n.e.CheckAll([]hybrid.Spec{s}, []string{s.Name}); errs != nil {
			return nil, errs[0]
		}
		n.makeWay(s.Name)
	}
	x, err := n.define(s, l.Costs)
	n.adopt(s.Name)
	return x, err
}

// define is the second half of Limit. Called with the lock defining held.
func (n *Node) define(s hybrid.Spec, routes map[string]int64) (*Limiter, error) {
	h, err := n.e.Define(s)
	if err != nil {
		return nil, err
	}
	x, ok := n.limiters.Load(s.Name)
	if !ok {
		x = newLimiter(h, n.e.Now, n.cfg.slackOf())
		if n.leaving.Load() {
			x.shutdown()
		}
	}
	costs := newCostTable(routes)
	x.each(func(x *Limiter) { x.costs.Store(costs) })
	if !ok {
		n.limiters.Store(s.Name, x)
	}
	x.each((*Limiter).redefined)
	n.own[s.Name] = true
	return x, nil
}

// Lookup finds a limit by name.
func (n *Node) Lookup(name string) (*Limiter, bool) {
	return n.limiters.Load(name)
}

// Limits lists the definitions, sorted by name.
func (n *Node) Limits() []Limit {
	var ls []Limit
	for _, s := range n.e.Specs() {
		d := limitOf(s)
		if l, ok := n.limiters.Load(s.Name); ok {
			d.Costs = l.costs.Load().costs
		}
		ls = append(ls, d)
	}
	slices.SortFunc(ls, func(a, b Limit) int { return strings.Compare(a.Name, b.Name) })
	return ls
}

// RemoveLimit forgets a limit that Config.Limits, Limit or SetLimits defined, and all its keys.
// It says whether there was one. If one of the name is published
// that takes its place, and what was used stays used. Otherwise requests through handles on it are refused from then on,
// also those that wait, and so are takes of limits that have it as Parent, with ErrParent, until it is defined again.
// If other members keep the limit, this node goes on deciding its keys for them. These keys start anew once.
func (n *Node) RemoveLimit(name string) bool {
	n.defining.Lock()
	defer n.defining.Unlock()
	return n.release(name)
}

// release is RemoveLimit for one of several. Called with the lock defining held.
func (n *Node) release(name string) bool {
	if !n.own[name] {
		return false
	}
	delete(n.own, name)
	if n.adopt(name); n.pub.used[name] == nil {
		n.remove(name)
	}
	return true
}

// remove forgets a limit, whoever defined it. Called with the lock defining held.
func (n *Node) remove(name string) bool {
	ok := n.e.Remove(name)
	delete(n.own, name)
	if l, had := n.limiters.LoadAndDelete(name); had {
		l.each((*Limiter).shutdown)
	}
	return ok
}

// Forget drops a member that failed, on every node, and counts as proof of its death. Nodes that have lost their
// majority then need not wait for Config.Grace. Do it only when the member is gone for good: if it still runs behind
// a cut, both sides decide for the whole limit. Errors: ErrAlive, ErrUnknownNode.
func (n *Node) Forget(_ context.Context, name string) error {
	if name == n.cfg.Node {
		return fmt.Errorf("%w: %q is this node", ErrAlive, name)
	}
	if n.c == nil {
		return fmt.Errorf("%w: %q; this node is alone", ErrUnknownNode, name)
	}
	v := n.c.View()
	if _, alive := v.Member(name); alive {
		return fmt.Errorf("%w: %q; stop it first", ErrAlive, name)
	}
	if !slices.ContainsFunc(v.Lost, func(l cluster.Lost) bool { return l.Name == name }) {
		return fmt.Errorf("%w: %q", ErrUnknownNode, name)
	}
	return n.c.Forget(name)
}

// leaveTimeout bounds Close: the hand-off and the announcement.
const leaveTimeout = 5 * time.Second

// Close hands over what the node owns, leaves the cluster and ends. It takes at most about five seconds.
// Calls of Limiter.Wait that wait for tokens end at once with ErrClosed. Takes are decided until the keys are handed
// over, and end with ErrClosed from then on. So stop sending requests first. Close is safe to call twice.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	return n.Shutdown(ctx)
}

// Shutdown is Close with a deadline: what is not handed over when ctx ends is lost, unless Config.StateDir keeps it.
func (n *Node) Shutdown(ctx context.Context) error {
	n.close.Do(func() {
		n.watch.stop()
		n.endWaits()
		if n.c != nil {
			n.err = n.leave(ctx)
		}
		n.e.Close()
		if n.state != nil {
			n.err = errors.Join(n.err, n.state.end())
		}
	})
	return n.err
}

// endWaits tells all who wait that the node is going. It takes nobody else in.
func (n *Node) endWaits() {
	n.defining.Lock()
	defer n.defining.Unlock()
	n.leaving.Store(true)
	n.limiters.Range(func(_ string, l *Limiter) bool {
		l.each((*Limiter).shutdown)
		return true
	})
}

// leave hands over and tells the others.
func (n *Node) leave(ctx context.Context) error {
	n.e.Leave()
	t := time.NewTicker(2 * time.Millisecond)
	defer t.Stop()
	for !n.e.Left() && ctx.Err() == nil && n.down.Load() == nil {
		<-t.C
	}
	if ctx.Err() != nil {
		n.cfg.Logger.Warn("left before the hand-off was complete; the backups of the keys take its place")
	}
	// No owner answers a node that says goodbye. Its fallback would let in what nobody is ever charged for.
	n.hangUp()
	n.e.Close()
	return errors.Join(n.c.Leave(ctx), n.c.Close())
}

// smallMessage fits in any packet size; it is used until the cluster has said what fits.
const smallMessage = 600
