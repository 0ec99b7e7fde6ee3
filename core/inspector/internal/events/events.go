// Package events keeps a node's event log, and writes the log lines about members, outages and administrative changes.
//
// Events have three sources. A watcher compares each view of the members and each poll of the engine with the previous
// one. An administrative change is noted where it is made, and broadcast to all members. An application notes its own.
package events

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/inspector/display"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
)

// Bounds of the event log.
const (
	// MaxEvents is how many events a node retains. The oldest are evicted first.
	MaxEvents = 256
	// MaxChanges is how many events of [Recorder.NoteChange] a node retains in addition.
	MaxChanges = 100
	// MaxEventText is the length in bytes at which the text of an event is truncated.
	MaxEventText = 500
	// maxEventWord bounds Kind and Node.
	maxEventWord = 128
)

// Recorder records the events of a node. It is safe for concurrent use.
type Recorder struct {
	parts   *parts.Parts
	events  eventLog
	watcher *watcher
	changes changeSender
}

// New creates the recorder of a node, notes the node's start, and accepts the changes that other members broadcast.
func New(p *parts.Parts) *Recorder {
	r := &Recorder{parts: p}
	health := func() hybrid.Health { return p.Engine.Health() } // the engine is made later
	r.watcher = newWatcher(&r.events, p.Logger, p.Name, health)
	p.Topics.Handle(changesTopic, r.handleChanges)
	r.Note(inspect.Event{Kind: inspect.EventStarted, Node: p.Name, Text: p.Name + " started"})
	return r
}

// SetView notes the members that have come and gone since the previous view.
func (r *Recorder) SetView(v *cluster.View, now time.Time) { r.watcher.view(v, now) }

// Run turns the changes of the engine into events and log lines, until Stop is called.
func (r *Recorder) Run() { r.watcher.run(r.parts) }

// Stop ends Run, and waits briefly until the other members know of this node's last changes.
func (r *Recorder) Stop() {
	r.watcher.stop()
	r.changes.flush()
}

// Note implements [inspect.Node].
func (r *Recorder) Note(e inspect.Event) { r.events.note(e) }

// NoteAdoption records that a deployment has changed an adopted limit. Each server notes that itself. It is not for new
// limits, because a start with hundreds of them would fill the event log.
func (r *Recorder) NoteAdoption(l *spec.Spec) {
	r.Note(inspect.Event{Kind: inspect.EventAdopted,
		Text: fmt.Sprintf("the instances' code has changed the limit %q, which is now %s (%s)",
			l.Name, spec.DescribeQuota(l), cmp.Or(l.Algorithm, spec.TokenBucket))})
}

// Events implements [inspect.Node].
func (r *Recorder) Events(since uint64) []inspect.Event { return r.events.after(since) }

// eventLog holds the newest events. Changes are kept separately, so that a burst of them evicts no other event.
type eventLog struct {
	mu              sync.Mutex
	events, changes []inspect.Event // oldest first
	last            uint64
}

func (l *eventLog) note(e inspect.Event) { l.add(&l.events, e, MaxEvents) }

// noteChange notes a change that was made at a member.
func (l *eventLog) noteChange(member string, e changeEvent) {
	l.add(&l.changes, inspect.Event{Kind: e.Kind, Node: member, Text: e.Text}, MaxChanges)
}

func (l *eventLog) add(list *[]inspect.Event, e inspect.Event, limit int) {
	e.Kind = display.Truncate(e.Kind, maxEventWord)
	e.Node = display.Truncate(e.Node, maxEventWord)
	e.Text = display.Truncate(e.Text, MaxEventText)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	e.Seq = l.last
	e.Time = time.Now()
	*list = appendNewest(*list, e, limit)
}

// appendNewest appends to a list, and drops the oldest item if the list would have more than limit.
func appendNewest[T any](list []T, item T, limit int) []T {
	if len(list) == limit {
		list = list[1:]
	}
	return append(list, item)
}

func (l *eventLog) after(since uint64) []inspect.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	if since >= l.last {
		return nil
	}
	all := slices.DeleteFunc(slices.Concat(l.events, l.changes), func(e inspect.Event) bool { return e.Seq <= since })
	slices.SortFunc(all, func(a, b inspect.Event) int { return cmp.Compare(a.Seq, b.Seq) })
	return all
}
