package inspect

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// Bounds of the event log.
const (
	// MaxEvents is how many events a node retains. The oldest are evicted first.
	MaxEvents = 256
	// MaxChanges is how many events of [Node.NoteChange] a node retains in addition.
	MaxChanges = 100
	// MaxEventText is the length in bytes at which the text of an event is truncated.
	MaxEventText = 500
	// maxEventWord bounds Kind and Node.
	maxEventWord = 128
)

// Kinds of the events that a node records itself.
const (
	EventStarted      = "started"
	EventReady        = "ready"        // this node can decide
	EventJoined       = "joined"       // a member is new, or is back
	EventLeft         = "left"         // a member has left gracefully
	EventFailed       = "failed"       // a member has gone without leaving
	EventForgotten    = "forgotten"    // a failed member was dropped by jatah.Node.Forget
	EventUnresponsive = "unresponsive" // a member does not respond to this node
	EventResponsive   = "responsive"   // an unresponsive member responds again
	EventPartition    = "partition"    // several members were lost at once, which suggests a network partition
	EventHealed       = "healed"       // all of them are back, have left or were forgotten
	EventHandoff      = "handoff"      // partitions moved to new owners
	EventPaused       = "paused"       // this process or its machine was suspended

	EventLeader     = "leader"     // the leader has changed, or there is none
	EventMembership = "membership" // the membership view has changed
	EventLease      = "lease"      // this node's lease has expired, or was regained
)

// Event is one change of a node or its cluster.
type Event struct {
	Seq  uint64    // counts the events of this process, from 1
	Time time.Time // when this node noticed the change, which may be a second late
	Kind string    // one of the Event constants, the action of a Change, or a word given to Node.Note
	Node string    // the member that it is about; "": none, or several
	Text string    // a sentence without a full stop
	Warn bool      // an operator should look at it
}

// Note adds an application's own event to the log. It sets Seq and Time, truncates long texts, and does not block.
func (n *Node) Note(e Event) { n.events.note(e) }

// Events returns the retained events whose Seq is above since, oldest first. Pass 0 to get all.
func (n *Node) Events(since uint64) []Event { return n.events.after(since) }

// eventLog holds the newest events. Changes are kept separately, so that a burst of them evicts no other event.
type eventLog struct {
	mu              sync.Mutex
	events, changes []Event // oldest first
	last            uint64
}

func (l *eventLog) note(e Event) { l.add(&l.events, e, MaxEvents) }

// noteChange notes a change that was made at a member.
func (l *eventLog) noteChange(member string, e changeEvent) {
	l.add(&l.changes, Event{Kind: e.Kind, Node: member, Text: e.Text}, MaxChanges)
}

func (l *eventLog) add(list *[]Event, e Event, limit int) {
	e.Kind = truncate(e.Kind, maxEventWord)
	e.Node = truncate(e.Node, maxEventWord)
	e.Text = truncate(e.Text, MaxEventText)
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

func (l *eventLog) after(since uint64) []Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	if since >= l.last {
		return nil
	}
	all := slices.DeleteFunc(slices.Concat(l.events, l.changes), func(e Event) bool { return e.Seq <= since })
	slices.SortFunc(all, func(a, b Event) int { return cmp.Compare(a.Seq, b.Seq) })
	return all
}

// truncate shortens s to whole characters within limit bytes. It copies the result, so that the original can be freed.
func truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return strings.Clone(s[:limit])
}
