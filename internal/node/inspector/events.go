package inspector

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
)

// Bounds of the event log.
const (
	// MaxEvents is how many events a node retains. The oldest are evicted first.
	MaxEvents = 256
	// MaxChanges is how many events of [Inspector.NoteChange] a node retains in addition.
	MaxChanges = 100
	// MaxEventText is the length in bytes at which the text of an event is truncated.
	MaxEventText = 500
	// maxEventWord bounds Kind and Node.
	maxEventWord = 128
)

// Note implements [inspect.Node].
func (n *Inspector) Note(e inspect.Event) { n.events.note(e) }

// NoteAdoption records that a deployment has changed an adopted limit. Each server notes that itself. It is not for new
// limits, because a start with hundreds of them would fill the event log.
func (n *Inspector) NoteAdoption(l *spec.Spec) {
	n.Note(inspect.Event{Kind: inspect.EventAdopted,
		Text: fmt.Sprintf("the instances' code has changed the limit %q, which is now %s (%s)",
			l.Name, spec.DescribeQuota(l), cmp.Or(l.Algorithm, spec.TokenBucket))})
}

// Events implements [inspect.Node].
func (n *Inspector) Events(since uint64) []inspect.Event { return n.events.after(since) }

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
