package inspect

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/node/core"
)

// Node shows one node and its cluster. Get it from jatah.Node.Inspect. It is safe for concurrent use.
type Node struct {
	core    *core.Node
	began   time.Time
	scans   chan struct{} // a semaphore for scans
	exams   exams
	events  eventLog
	watcher *watcher
	changes changeSender
	redis   atomic.Pointer[func() RedisStats]

	departures departures
	handedOff  atomic.Bool // another member has adopted this node's history of denials

	checksMu sync.Mutex
	checks   []func() []Finding
}

func init() { core.Inspect = func(p *core.Node) (any, core.Watcher) { return newNode(p) } }

func newNode(c *core.Node) (*Node, core.Watcher) {
	n := &Node{core: c, began: time.Now(), scans: make(chan struct{}, maxScans)}
	n.watcher = newWatcher(&n.events, c.Logger)
	c.Topics.Handle(scanTopic, n.handleScan)
	c.Topics.Handle(topTopic, n.handleTop)
	c.Topics.Handle(doctorTopic, n.handleDoctor)
	c.Topics.Handle(statsTopic, n.handleStats)
	c.Topics.Handle(denialsTopic, n.handleDenials)
	c.Topics.Handle(sightingsTopic, n.handleSightings)
	c.Topics.Handle(adoptTopic, n.adoptDenials)
	c.Topics.Handle(changesTopic, n.handleChanges)
	n.Note(Event{Kind: EventStarted, Node: c.Name, Text: c.Name + " started"})
	return n, nodeWatcher{watcher: n.watcher, node: n}
}

// nodeWatcher implements core.Watcher.
type nodeWatcher struct {
	watcher *watcher
	node    *Node
}

func (w nodeWatcher) View(v *cluster.View, now time.Time) {
	w.watcher.view(v, now)
	w.node.departures.view(v, w.node.core.Engine.Now())
}

func (w nodeWatcher) Run() { w.watcher.run(w.node) }

func (w nodeWatcher) Stop() {
	w.watcher.stop()
	w.node.changes.flush()
}

func (w nodeWatcher) HandOver(ctx context.Context) { w.node.handoffDenials(ctx) }

// Published reports whether this node uses a published definition of the limit rather than a local one.
func (n *Node) Published(limit string) bool { return n.core.Published(limit) }
