package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
)

// replyCache holds the last request ID and response for each slot of one process.
type replyCache struct {
	mu    sync.Mutex
	slots []replySlot
}

type replySlot struct {
	id     uint64
	resp   *message // nil while the handler runs, and once the caller no longer needs it
	sweeps int      // calls of sweep since the request arrived
}

// slot returns the slot of a request, creating it if needed. Called with mu held.
func (s *replyCache) slot(id uint64) *replySlot {
	for len(s.slots) <= int(id%maxSlots) {
		s.slots = append(s.slots, replySlot{})
	}
	return &s.slots[id%maxSlots]
}

// store caches the response to a request. It returns false if the slot has been reused.
func (s *replyCache) store(id uint64, resp *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := s.slot(id)
	if slot.id == id {
		slot.resp = resp
	}
	return slot.id == id
}

// sweep frees the responses whose callers have timed out. The IDs stay, so that a replay is never executed.
func (s *replyCache) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.slots {
		slot := &s.slots[i]
		slot.sweeps++
		if slot.sweeps > int(requestTimeout/antiEntropyInterval) {
			slot.resp = nil
		}
	}
}

// admit reports whether a request is new and must be executed. For a duplicate or a poll, it resends the cached
// response.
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
	if f.id == last.id && last.resp != nil {
		c.transmit(from, last.resp)
	}
	return fresh
}

// serve passes a new request to its handler. It does not block.
func (c *Cluster) serve(from *peer, f frame) {
	if f.kind == kindRequest && c.events.Request != nil {
		if c.admit(from, f) {
			id := f.id // The closure keeps only the id, not the body.
			c.events.Request(from.name, f.body, func(b []byte) { c.reply(from, kindRequest, id, b, nil) })
		}
		return
	}
	if c.handlers.Load() >= maxHandlers {
		c.counters.dropBusy.Add(1) // the caller will retransmit it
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
		return c.handleEcho(body), nil
	case k == kindCall && c.events.Call != nil:
		return c.events.Call(c.ctx, from.name, body)
	}
	return nil, errors.New("this node has no handler for the request")
}

// reply sends a response, and caches it for retransmissions of the request.
func (c *Cluster) reply(to *peer, requestKind kind, id uint64, body []byte, err error) {
	if len(body) > maxTransfer {
		err = fmt.Errorf("%w: response of %d bytes", errTooLarge, len(body))
	}
	k := kindResponse
	if err != nil {
		k = kindError
		body = []byte(err.Error())
	}
	resp := &message{frame: frame{kind: k, id: id, body: bytes.Clone(body)}}
	resp.fragmentable = requestKind == kindRequest
	resp.direct = requestKind == kindEcho
	if to.replies.store(id, resp) {
		c.transmit(to, resp)
	}
}
