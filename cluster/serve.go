package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
)

// served has the last request in each slot of one process.
type served struct {
	mu    sync.Mutex
	slots []servedSlot
}

type servedSlot struct {
	id     uint64
	answer *parcel // nil while the handler runs, and when the caller needs it no more
	sweeps int     // since the request came
}

// slot is called with mu held.
func (s *served) slot(id uint64) *servedSlot {
	for len(s.slots) <= int(id%maxSlots) {
		s.slots = append(s.slots, servedSlot{})
	}
	return &s.slots[id%maxSlots]
}

// keep sets the answer of a request. It is false if the slot has gone to another request.
func (s *served) keep(id uint64, answer *parcel) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := s.slot(id)
	if slot.id == id {
		slot.answer = answer
	}
	return slot.id == id
}

// sweep frees the answers whose callers have given up by now. The ids stay, so a replay is never carried out.
func (s *served) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.slots {
		slot := &s.slots[i]
		slot.sweeps++
		if slot.sweeps > int(requestTimeout/compareEvery) {
			slot.answer = nil
		}
	}
}

// admit says whether a request is new and must be carried out. It answers a repeat or a poll itself.
func (c *Cluster) admit(from *peer, f frame) bool {
	from.served.mu.Lock()
	slot := from.served.slot(f.id)
	last := *slot
	fresh := f.id > last.id && f.kind != kindPoll
	if fresh {
		*slot = servedSlot{id: f.id}
	}
	from.served.mu.Unlock()

	if f.id <= last.id {
		c.n.duplicates.Add(1)
	}
	if f.id == last.id && last.answer != nil {
		c.ship(from, last.answer)
	}
	return fresh
}

// serve gives a new request to its handler. It does not block.
func (c *Cluster) serve(from *peer, f frame) {
	if f.kind == kindRequest && c.ev.Request != nil {
		if c.admit(from, f) {
			id := f.id // The closure keeps only the id, not the body.
			c.ev.Request(from.name, f.body, func(b []byte) { c.reply(from, kindRequest, id, b, nil) })
		}
		return
	}
	if c.handlers.Load() >= maxHandlers {
		c.n.dropBusy.Add(1) // it will come again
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
		return c.control(from, body)
	case k == kindCall && c.ev.Call != nil:
		return c.ev.Call(c.ctx, from.name, body)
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
	answer := &parcel{frame: frame{kind: k, id: id, body: bytes.Clone(body)}, split: asked == kindRequest}
	if to.served.keep(id, answer) {
		c.ship(to, answer)
	}
}
