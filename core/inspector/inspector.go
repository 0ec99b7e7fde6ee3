// Package inspector implements [inspect.Node], and the queries that only the HTTP API and the dashboard make. It never
// changes a limit or a key. The name of a file begins with the question that it answers:
//
//   - members: who is in the cluster?
//   - overrides: which overrides are set, and which have no effect? It reads only this node's copy of them.
//   - keys: which keys are in use?
//   - stats: how much traffic is there, and from which keys? The engine and the cluster do the counting.
//   - events: what has happened? It also writes the log lines about members, outages and administrative changes.
//   - explain: why is this key denied, and what has an override or a reset changed for it?
//   - doctor: what is wrong with the cluster?
//
// A query of the whole cluster sends a request to each member and merges the responses. A member that does not respond
// is named in the result, because operators need these queries most during an outage.
package inspector

import (
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
)

// Inspector reports on one node and its cluster. It is safe for concurrent use.
type Inspector struct {
	parts *parts.Parts

	scans       chan struct{}           // a semaphore for the scans of this node's keys
	listing     atomic.Pointer[listing] // the names for the next pages of the latest listing, or nil
	dropListing *time.Timer

	viewMu  sync.Mutex // serializes SetView
	viewSeq uint64     // of the view seen last

	events  eventLog
	watcher *watcher
	changes changeSender

	departures departures
	handedOff  atomic.Bool // another member has adopted this node's history of denials

	reports    Shared[healthReport]
	forms      Shared[limitForm]
	scaledDown atomic.Bool // this node is the only stateful member, because the others have left gracefully
	checksMu   sync.Mutex
	checks     []func() []inspect.Finding // from AddChecks
}

// New creates the inspector of a node, and notes the node's start. Call it before the node joins, so that it can answer
// the other members at once.
func New(p *parts.Parts) *Inspector {
	in := &Inspector{parts: p, scans: make(chan struct{}, maxScans)}
	in.dropListing = time.AfterFunc(0, func() { in.listing.Store(nil) })
	health := func() hybrid.Health { return p.Engine.Health() } // the engine is made later
	in.watcher = newWatcher(&in.events, p.Logger, p.Name, health)
	in.Note(inspect.Event{Kind: inspect.EventStarted, Node: p.Name, Text: p.Name + " started"})

	p.Topics.Handle(infoTopic, in.handleInfo)
	p.Topics.Handle(scanTopic, in.handleScan)
	p.Topics.Handle(statsTopic, in.handleStats)
	p.Topics.Handle(unsavedTopic, in.handleUnsaved)
	p.Topics.Handle(topTopic, fanout.Typed(in.handleTop))
	p.Topics.Handle(changesTopic, in.handleChanges)
	p.Topics.Handle(denialsTopic, fanout.Typed(in.handleDenials))
	p.Topics.Handle(adoptTopic, in.adoptDenials)
	p.Topics.Handle(activityTopic, fanout.Typed(in.handleActivity))
	p.Topics.Handle(widthsTopic, in.handleWidths)
	p.Topics.Handle(doctorTopic, in.handleDoctor)
	p.Topics.Handle(waitsTopic, in.handleWaits)
	return in
}

// SetView notes the members that have come and gone since the previous view, and those that have gone without handing
// off their history of denials.
func (in *Inspector) SetView(v *cluster.View, now time.Time) {
	in.viewMu.Lock()
	defer in.viewMu.Unlock()
	if v.Seq <= in.viewSeq {
		return // views may arrive out of order
	}
	in.viewSeq = v.Seq
	in.watcher.view(v, now)
	in.departures.view(v, in.parts.Engine.Now())
	in.noteScaleDown(v)
}

// Published implements [inspect.Node].
func (in *Inspector) Published(limit string) bool { return in.parts.Published(limit) }

// sortFunc is slices.SortFunc without a copy of the algorithm for each type, which would be a third of this package.
func sortFunc[T any](s []T, compare func(a, b T) int) {
	sort.Slice(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}
