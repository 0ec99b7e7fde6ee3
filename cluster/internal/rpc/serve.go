package rpc

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
)

// maxHandlers is a soft limit on the concurrent handlers of calls and control messages.
const maxHandlers = 1024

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
		if slot.sweeps > retainSweeps {
			slot.resp = nil
		}
	}
}

// admit reports whether a request is new and must be executed. For a duplicate or a poll, it resends the cached
// response.
func (e *Endpoint) admit(from *Peer, f frame) bool {
	from.replies.mu.Lock()
	slot := from.replies.slot(f.id)
	last := *slot
	fresh := f.id > last.id && f.kind != kindPoll
	if fresh {
		*slot = replySlot{id: f.id}
	}
	from.replies.mu.Unlock()

	if f.id <= last.id {
		e.counters.Duplicates.Add(1)
	}
	if f.id == last.id && last.resp != nil {
		from.transmit(last.resp)
	}
	return fresh
}

// serve passes a new request to its handler. It does not block.
func (e *Endpoint) serve(from *Peer, f frame) {
	if f.kind == kindRequest && e.cfg.Handlers.Request != nil {
		if e.admit(from, f) {
			id := f.id // The closure keeps only the id, not the body.
			e.cfg.Handlers.Request(from.name, f.body, func(b []byte) { e.reply(from, kindRequest, id, b, nil) })
		}
		return
	}
	if e.handlers.Load() >= maxHandlers {
		e.counters.DropBusy.Add(1) // the caller will retransmit it
		return
	}
	if !e.admit(from, f) {
		return
	}
	body := bytes.Clone(f.body)
	e.handlers.Add(1)
	e.cfg.Spawn(func() {
		defer e.handlers.Add(-1)
		out, err := e.handle(from, f.kind, body)
		e.reply(from, f.kind, f.id, out, err)
	})
}

// handle runs a handler that may block.
func (e *Endpoint) handle(from *Peer, k kind, body []byte) ([]byte, error) {
	switch {
	case k == kindControl:
		return e.cfg.Handlers.Control(from.proc, body)
	case k == kindEcho && isUDPTest(body):
		return e.udpTest(), nil
	case k == kindEcho:
		return nil, nil
	case k == kindCall && e.cfg.Handlers.Call != nil:
		return e.cfg.Handlers.Call(e.ctx, from.name, body)
	}
	return nil, errors.New("this node has no handler for the request")
}

// reply sends a response, and caches it for retransmissions of the request.
func (e *Endpoint) reply(to *Peer, requestKind kind, id uint64, body []byte, err error) {
	if len(body) > MaxTransfer {
		err = fmt.Errorf("%w: response of %d bytes", ErrTooLarge, len(body))
	}
	k := kindResponse
	if err != nil {
		k = kindError
		body = []byte(err.Error())
	}
	resp := &message{kind: k, id: id, body: bytes.Clone(body)}
	resp.fragmentable = requestKind == kindRequest
	resp.direct = requestKind == kindEcho
	if to.replies.store(id, resp) {
		to.transmit(resp)
	}
}
