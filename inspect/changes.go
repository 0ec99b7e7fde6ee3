package inspect

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/internal/node/parts"
	"github.com/jatah-io/jatah/internal/wire"
)

// The actions of a Change. They are also the kinds of its event.
const (
	OverrideSet     = "override set"
	OverrideRemoved = "override removed"
	KeyReset        = "key reset"
	LimitPublished  = "limit published"
	LimitRemoved    = "limit removed"
	MemberForgotten = "member forgotten"
	BanLifted       = "ban lifted"
)

const (
	changesTopic = "jatah.changes"
	changesTime  = time.Second            // the wait for members that get a list of changes
	flushTime    = 200 * time.Millisecond // how long a closing node waits until its last changes are sent
	maxKeyText   = 120                    // bytes of a key in the text of an event
)

// Change is something that an operator or a program has changed.
type Change struct {
	Action string // such as OverrideSet
	Limit  string // may be empty
	Key    string // as given to Take; may be empty
	Text   string // what else a reader must know; may be empty
}

// NoteChange writes a change to this node's log, and adds it to the events of all members. It names the actor of ctx:
// see jatah.WithActor. It does not wait for the network. A member that is out of reach misses the event.
//
// The node notes its own changes, such as those of jatah.Node.Publish. Call NoteChange for changes of your own.
func (n *Node) NoteChange(ctx context.Context, c Change) {
	who := n.parts.Actor(ctx)
	attributes := []any{"action", c.Action, "by", who}
	var what []string
	if c.Limit != "" {
		attributes = append(attributes, "limit", parts.Printable(c.Limit))
		what = append(what, "limit "+strconv.Quote(c.Limit))
	}
	if c.Key != "" {
		key := quoteKey(c.Key)
		attributes = append(attributes, "key", parts.Printable(strings.Join(SplitKey(c.Key), " ")))
		what = append(what, "key "+cutText(key, maxKeyText))
	}
	if c.Text != "" {
		attributes = append(attributes, "what", parts.Printable(c.Text))
		what = append(what, c.Text)
	}
	n.parts.Logger.InfoContext(ctx, "admin change", attributes...)

	text := fmt.Sprintf("%s by %s: %s", c.Action, who, strings.Join(what, ", "))
	e := changeEvent{Kind: cutText(c.Action, maxEventWord), Text: cutText(parts.Printable(text), MaxEventText)}
	n.events.noteChange(n.parts.Name, e)
	if n.parts.Cluster != nil {
		n.changes.send(n.parts.Topics, e)
	}
}

// quoteKey puts each part of a key in quotes.
func quoteKey(key string) string {
	var parts []string
	for _, part := range SplitKey(key) {
		parts = append(parts, strconv.Quote(part))
	}
	return strings.Join(parts, " ")
}

// changeEvent is the event of a change, as it travels to the other members.
type changeEvent struct{ Kind, Text string }

type changesQuestion struct{ Changes []changeEvent }

// answerChanges takes the changes of another member into the events.
func (n *Node) answerChanges(_ context.Context, from string, question []byte) ([]byte, error) {
	if from == n.parts.Name {
		return nil, nil // NoteChange has noted them
	}
	var q changesQuestion
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, err
	}
	for _, e := range q.Changes {
		n.events.noteChange(from, e)
	}
	return nil, nil
}

// changeSender tells the other members of changes. One list is under way at a time, which keeps the order.
type changeSender struct {
	mu      sync.Mutex
	pending []changeEvent // at most MaxChanges, which is all that a member remembers. They fit into one question.
	sending chan struct{} // closed when all is sent; nil: nothing is under way
}

func (s *changeSender) send(topics *fanout.Topics, e changeEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = appendNewest(s.pending, e, MaxChanges)
	if s.sending == nil {
		s.sending = make(chan struct{})
		go s.run(topics)
	}
}

func (s *changeSender) run(topics *fanout.Topics) {
	for changes := s.next(); changes != nil; changes = s.next() {
		ctx, cancel := context.WithTimeout(context.Background(), changesTime)
		topics.CallAll(ctx, changesTopic, wire.Marshal(changesQuestion{changes}))
		cancel()
	}
}

// next takes the pending changes. If there are none, it returns nil and ends the sending.
func (s *changeSender) next() []changeEvent {
	s.mu.Lock()
	defer s.mu.Unlock()
	changes := s.pending
	s.pending = nil
	if changes == nil {
		close(s.sending)
		s.sending = nil
	}
	return changes
}

// flush waits a moment for the changes under way, because a program may close its node right after a change.
func (s *changeSender) flush() {
	s.mu.Lock()
	sending := s.sending
	s.mu.Unlock()
	if sending == nil {
		return
	}
	select {
	case <-sending:
	case <-time.After(flushTime):
	}
}
