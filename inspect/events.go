package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// Bounds of the event log.
const (
	// MaxEvents is how many events a node remembers. It forgets the oldest first.
	MaxEvents = 256
	// MaxChanges is how many events of [Node.NoteChange] a node remembers besides.
	MaxChanges = 100
	// MaxEventText is the longest text of an event in bytes; more is cut off.
	MaxEventText = 500
	// maxEventWord bounds Kind and Node.
	maxEventWord = 128
)

// Kinds of the events that a node records itself.
const (
	EventStarted      = "started"
	EventReady        = "ready"        // this node can decide
	EventJoined       = "joined"       // a member is new, or is back
	EventLeft         = "left"         // a member has left in good order
	EventFailed       = "failed"       // a member has gone without leaving
	EventForgotten    = "forgotten"    // a failed member was dropped by jatah.Node.Forget
	EventUnresponsive = "unresponsive" // a member does not answer this node
	EventResponsive   = "responsive"   // a silent member answers again
	EventPartition    = "partition"    // several members fell silent or failed at once: the network may be cut
	EventHealed       = "healed"       // all of them are back, have left or were forgotten
	EventHandoff      = "handoff"      // records went to new owners
	EventPaused       = "paused"       // this process or its machine stood still

	EventLeader     = "leader"     // another member gives the leases, or none does
	EventMembership = "membership" // the member table has changed
	EventLease      = "lease"      // this node's lease has run out, or is back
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

// Note adds your program's own event to the log. It sets Seq and Time, cuts long texts, and does not block.
func (n *Node) Note(e Event) { n.events.note(e) }

// Events returns the remembered events whose Seq is above since, oldest first. Pass 0 to get all.
func (n *Node) Events(since uint64) []Event { return n.events.after(since) }

// eventLog has the newest events. Changes have a list of their own, so that many of them push no other event out.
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

func (l *eventLog) add(list *[]Event, e Event, most int) {
	e.Kind = cutText(e.Kind, maxEventWord)
	e.Node = cutText(e.Node, maxEventWord)
	e.Text = cutText(e.Text, MaxEventText)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	e.Seq = l.last
	e.Time = time.Now()
	*list = appendNewest(*list, e, most)
}

// appendNewest appends to a list, and drops the oldest item if the list would have more than most.
func appendNewest[T any](list []T, item T, most int) []T {
	if len(list) == most {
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

// cutText shortens s to whole characters within most bytes. It copies a shortened text, so the long one is freed.
func cutText(s string, most int) string {
	if len(s) <= most {
		return s
	}
	for most > 0 && !utf8.RuneStart(s[most]) {
		most--
	}
	return strings.Clone(s[:most])
}

// someNames sorts and joins names. It shortens a long list.
func someNames(names []string) string {
	const most = 5
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
