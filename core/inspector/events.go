package inspector

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/spec"
)

// Events have three sources. A watcher compares each view of the members and each poll of the engine with the previous
// one. An administrative change is noted where it is made, and broadcast to all members. An application notes its own.

// Bounds of the event log.
const (
	// maxEvents is how many events a node retains. The oldest are evicted first.
	maxEvents = 256
	// maxChanges is how many events of [Inspector.NoteChange] a node retains in addition.
	maxChanges = 100
	// maxEventText is the length in bytes at which the text of an event is truncated.
	maxEventText = 500
	// maxEventWord bounds Kind and Node.
	maxEventWord = 128
)

// Run turns the changes of the engine into events and log lines, until Stop is called.
func (in *Inspector) Run() { in.watcher.run(in.parts) }

// Stop ends Run, and waits briefly until the other members know of this node's last changes.
func (in *Inspector) Stop() {
	in.watcher.stop()
	in.changes.flush()
}

// Note implements [inspect.Node].
func (in *Inspector) Note(e inspect.Event) { in.events.note(e) }

// NoteAdoption records that a deployment has changed an adopted limit. Each server notes that itself. It is not for new
// limits, because a start with hundreds of them would fill the event log.
func (in *Inspector) NoteAdoption(l *spec.Spec) {
	in.Note(inspect.Event{Kind: inspect.EventAdopted,
		Text: fmt.Sprintf("the instances' code has changed the limit %q, which is now %s (%s)",
			l.Name, spec.DescribeQuota(l), cmp.Or(l.Algorithm, spec.TokenBucket))})
}

// Events implements [inspect.Node].
func (in *Inspector) Events(since uint64) []inspect.Event { return in.events.after(since) }

// eventLog holds the newest events. Changes are kept separately, so that a burst of them evicts no other event.
type eventLog struct {
	mu              sync.Mutex
	events, changes []inspect.Event // oldest first
	last            uint64
}

func (l *eventLog) note(e inspect.Event) { l.add(&l.events, e, maxEvents) }

// noteChange notes a change that was made at a member.
func (l *eventLog) noteChange(member string, e changeEvent) {
	l.add(&l.changes, inspect.Event{Kind: e.Kind, Node: member, Text: e.Text}, maxChanges)
}

func (l *eventLog) add(list *[]inspect.Event, e inspect.Event, limit int) {
	e.Kind = display.Truncate(e.Kind, maxEventWord)
	e.Node = display.Truncate(e.Node, maxEventWord)
	e.Text = display.Truncate(e.Text, maxEventText)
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
	sortFunc(all, func(a, b inspect.Event) int { return cmp.Compare(a.Seq, b.Seq) })
	return all
}
