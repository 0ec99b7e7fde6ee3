package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
)

// replyCache has the last request in each slot of one process.
type replyCache struct {
	mu    sync.Mutex
	slots []replySlot
}

type replySlot struct {
	id     uint64
	answer *message // nil while the handler runs, and when the caller needs it no more
	sweeps int      // calls of sweep since the request came
}

// slot returns the slot of a request, and makes it if needed. Called with mu held.
func (s *replyCache) slot(id uint64) *replySlot {
	for len(s.slots) <= int(id%maxSlots) {
		s.slots = append(s.slots, replySlot{})
	}
	return &s.slots[id%maxSlots]
}

// keep sets the answer of a request. It is false if the slot has gone to another request.
func (s *replyCache) keep(id uint64, answer *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := s.slot(id)
	if slot.id == id {
		slot.answer = answer
	}
	return slot.id == id
}

// sweep frees the answers whose callers have given up by now. The ids stay, so a replay is never carried out.
func (s *replyCache) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.slots {
		slot := &s.slots[i]
		slot.sweeps++
		if slot.sweeps > int(requestTimeout/antiEntropyEvery) {
			slot.answer = nil
		}
	}
}

// admit says whether a request is new and must be carried out. It answers a repeat or a poll itself.
func (c *Cluster) admit(from *peer, f frame) bool {
	from.replies.mu.Lock()
	slot := from.replies.slot(f.id)
	last := *slot
	fresh := f.id > last.id && f.kind != kindPoll
	if fresh {
		*slot = replySlot{id: f.id}
	}
	from.replies.mu.Unlock()

	if f.id <= last.id {
		c.counters.duplicates.Add(1)
	}
	if f.id == last.id && last.answer != nil {
		c.transmit(from, last.answer)
	}
	return fresh
}

// serve gives a new request to its handler. It does not block.
func (c *Cluster) serve(from *peer, f frame) {
	if f.kind == kindRequest && c.events.Request != nil {
		if c.admit(from, f) {
			id := f.id // The closure keeps only the id, not the body.
			c.events.Request(from.name, f.body, func(b []byte) { c.reply(from, kindRequest, id, b, nil) })
		}
		return
	}
	if c.handlers.Load() >= maxHandlers {
		c.counters.dropBusy.Add(1) // it will come again
		return
	}
	if !c.admit(from, f) {
		return
	}
	body := bytes.Clone(f.body)
	c.handlers.Add(1)
	c.spawn(func() {
		defer c.handlers.Add(-1)
		out, err := c.handle(from, f.kind, body)
		c.reply(from, f.kind, f.id, out, err)
	})
}

// handle runs a handler that may block.
func (c *Cluster) handle(from *peer, k kind, body []byte) ([]byte, error) {
	switch {
	case k == kindControl:
		return c.handleControl(from, body)
	case k == kindEcho:
		return c.answerEcho(body), nil
	case k == kindCall && c.events.Call != nil:
		return c.events.Call(c.ctx, from.name, body)
	}
	return nil, errors.New("this node does not answer such requests")
}

// reply sends an answer, and keeps a copy for repeats of the request.
func (c *Cluster) reply(to *peer, asked kind, id uint64, body []byte, err error) {
	if len(body) > MaxTransfer {
		err = fmt.Errorf("%w: answer of %d bytes", ErrTooLarge, len(body))
	}
	k := kindAnswer
	if err != nil {
		k = kindError
		body = []byte(err.Error())
	}
	answer := &message{frame: frame{kind: k, id: id, body: bytes.Clone(body)}}
	answer.fragmentable = asked == kindRequest
	answer.direct = asked == kindEcho
	if to.replies.keep(id, answer) {
		c.transmit(to, answer)
	}
}
