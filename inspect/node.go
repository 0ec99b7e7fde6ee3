package inspect

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/node/parts"
)

// Node shows one node and its cluster. Get it from jatah.Node.Inspect. It is safe for concurrent use.
type Node struct {
	parts   *parts.Node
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

func init() { parts.Inspect = func(p *parts.Node) (any, parts.Watcher) { return newNode(p) } }

func newNode(parts *parts.Node) (*Node, parts.Watcher) {
	n := &Node{parts: parts, began: time.Now(), scans: make(chan struct{}, maxScans)}
	n.watcher = newWatcher(&n.events, parts.Logger)
	parts.Topics.Handle(scanTopic, n.handleScan)
	parts.Topics.Handle(topTopic, n.handleTop)
	parts.Topics.Handle(doctorTopic, n.handleDoctor)
	parts.Topics.Handle(statsTopic, n.handleStats)
	parts.Topics.Handle(denialsTopic, n.handleDenials)
	parts.Topics.Handle(sightingsTopic, n.handleSightings)
	parts.Topics.Handle(adoptTopic, n.adoptDenials)
	parts.Topics.Handle(changesTopic, n.handleChanges)
	n.Note(Event{Kind: EventStarted, Node: parts.Name, Text: parts.Name + " started"})
	return n, nodeWatcher{watcher: n.watcher, node: n}
}

// nodeWatcher implements parts.Watcher.
type nodeWatcher struct {
	watcher *watcher
	node    *Node
}

func (w nodeWatcher) View(v *cluster.View, now time.Time) {
	w.watcher.view(v, now)
	w.node.departures.view(v, w.node.parts.Engine.Now())
}

func (w nodeWatcher) Run() { w.watcher.run(w.node) }

func (w nodeWatcher) Stop() {
	w.watcher.stop()
	w.node.changes.flush()
}

func (w nodeWatcher) HandOver(ctx context.Context) { w.node.handoffDenials(ctx) }

// Published reports whether this node uses a published definition of the limit rather than a local one.
func (n *Node) Published(limit string) bool { return n.parts.Published(limit) }
