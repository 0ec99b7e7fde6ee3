package inspector

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/logging"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

const (
	changesTopic   = "jatah.changes"
	changesTimeout = time.Second            // timeout for broadcasting changes
	flushTimeout   = 200 * time.Millisecond // how long a closing node waits until its last changes are sent
	maxKeyText     = 120                    // bytes of a key in the text of an event
)

// NoteChange logs a change and adds it to the events of all members, attributed to the actor of ctx (see
// [audit.WithActor]). The broadcast is asynchronous and best effort: an unreachable member misses the event.
func (in *Inspector) NoteChange(ctx context.Context, c audit.Change) {
	who := audit.Actor(ctx, in.parts.Name)
	attributes := []any{"action", c.Action, "by", who}
	var what []string
	if c.Limit != "" {
		attributes = append(attributes, "limit", audit.Printable(c.Limit))
		what = append(what, "limit "+strconv.Quote(c.Limit))
	}
	if c.Key != "" {
		keyParts := inspect.SplitKey(c.Key)
		quoted := strings.Join(convert.All(keyParts, strconv.Quote), " ")
		attributes = append(attributes, "key", audit.Printable(strings.Join(keyParts, " ")))
		what = append(what, "key "+display.Truncate(quoted, maxKeyText))
	}
	if c.Text != "" {
		attributes = append(attributes, "what", audit.Printable(c.Text))
		what = append(what, c.Text)
	}
	logging.Audit(in.parts.Logger).InfoContext(ctx, "admin change", attributes...)

	text := fmt.Sprintf("%s by %s: %s", c.Action, who, strings.Join(what, ", "))
	e := changeEvent{Kind: display.Truncate(c.Action, maxEventWord),
		Text: display.Truncate(audit.Printable(text), maxEventText)}
	in.events.noteChange(in.parts.Name, e)
	if in.parts.Cluster != nil {
		in.changes.send(in.parts, e)
	}
}

// changeEvent is the event of a change, as it travels to the other members.
type changeEvent struct{ Kind, Text string }

type changesRequest struct {
	Changes []changeEvent
	Node    string // where they were made, which is not the sender if a server passes them on
}

// handleChanges adds the changes of another member to the event log.
func (in *Inspector) handleChanges(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q changesRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	if q.Node == in.parts.Name {
		return nil, nil // NoteChange has noted them
	}
	for _, e := range q.Changes {
		in.events.noteChange(q.Node, e)
	}
	return nil, nil
}

// changeSender broadcasts changes. Only one batch is in flight at a time, which preserves their order.
type changeSender struct {
	mu      sync.Mutex
	pending []changeEvent // at most maxChanges, which is all that a member retains and fits into one request
	sending chan struct{} // closed when all is sent; nil while idle
}

func (s *changeSender) send(p *parts.Parts, e changeEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = appendNewest(s.pending, e, maxChanges)
	if s.sending == nil {
		s.sending = make(chan struct{})
		go s.run(p)
	}
}

func (s *changeSender) run(p *parts.Parts) {
	for changes := s.next(); changes != nil; changes = s.next() {
		ctx, cancel := context.WithTimeout(context.Background(), changesTimeout)
		p.Topics.CallAll(ctx, changesTopic, wire.Marshal(changesRequest{changes, p.Name}))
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

// flush waits briefly for pending changes, because an application may close its node right after a change.
func (s *changeSender) flush() {
	s.mu.Lock()
	sending := s.sending
	s.mu.Unlock()
	if sending != nil {
		chans.Await(sending, flushTimeout)
	}
}
