package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// maxOpens bounds the streams that are opened to one address in one streamLifetime, whatever ends them. A failure to
// open one uses up the rest, because a proxy that drops the upgrade will do so again.
const maxOpens = 4 * maxInFlight

// A streamPool has the streams to one address. They are only a shortcut: a batch that finds none goes by POST, so all
// errors of dialling, proxies and access are those of a POST. It is safe for concurrent use.
type streamPool struct {
	c    *Client
	at   int
	lane batcher
	// placement is what the node has said that it owns. It is nil unless the node is known to answer in time.
	placement atomic.Pointer[web.Placement]

	mu        sync.Mutex
	idle      []*batchStream
	opening   bool
	opens     int // since periodAt
	periodAt  time.Time
	offeredAt time.Time // when a response has last offered a stream
}

// send sends a batch on a stream, and sets the results of its takes. It returns false if the node has not acted on
// the batch. A zero deadline means the timeout of one attempt.
func (p *streamPool) send(ctx context.Context, deadline time.Time, takes []*take) bool {
	now := time.Now()
	s := p.get(now)
	if s == nil {
		return false
	}
	if deadline.IsZero() {
		deadline = now.Add(takes[0].call.attemptTimeout)
	}
	whole := attempt{at: p.at, resp: Response{Addr: p.c.redacted[p.at]}}
	whole.resp.Body, whole.err = s.exchange(ctx, deadline, takes)
	switch {
	case whole.err != nil:
		whole.outcome, whole.err = unknown, noResponse(whole.resp.Addr, whole.err)
		if !callerLeft(ctx) {
			p.c.failOver(p.at)
		}
	case len(whole.resp.Body) == 0:
		s.close()
		p.placement.Store(nil)
		return false
	default:
		p.c.endSilence()
		whole.err = splitBatch(&whole, len(takes), func(i int) *attempt { return &takes[i].result })
	}
	if whole.err != nil {
		s.close()
		fail(takes, whole)
		return true
	}
	p.put(s)
	return true
}

// get returns an idle stream, or nil. It never waits.
func (p *streamPool) get(now time.Time) *batchStream {
	for {
		s := p.pop()
		if s == nil {
			p.placement.Store(nil) // so that the takes for its lane ask for another stream
			return nil
		}
		if s.usable(now) {
			return s
		}
		s.close()
	}
}

// pop returns the stream that was used last, whose socket is the most likely to need no look.
func (p *streamPool) pop() (s *batchStream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		s, p.idle[last], p.idle = p.idle[last], nil, p.idle[:last]
	}
	return s
}

// put keeps a stream on which the node has just answered.
func (p *streamPool) put(s *batchStream) {
	s.usedAt = time.Now()
	p.placement.Store(s.placement)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
}

// abandon stops all use of an address that has failed, until a new stream works.
func (p *streamPool) abandon() {
	p.placement.Store(nil)
	for s := p.pop(); s != nil; s = p.pop() {
		s.close()
	}
}

// noteOffer is called for a batch that has gone by POST to a node that offers streams. The first one opens none, so
// that a program that takes once, or rarely, needs no second request.
func (p *streamPool) noteOffer() {
	p.mu.Lock()
	now := time.Now()
	again := now.Sub(p.offeredAt) < streamLifetime/2
	p.offeredAt = now
	p.mu.Unlock()
	if again {
		p.open()
	}
}

// open adds a stream in the background, unless one is on its way, or too many were opened.
func (p *streamPool) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.periodAt) >= streamLifetime {
		p.periodAt, p.opens = now, 0
	}
	if p.opening || p.opens == maxOpens {
		return
	}
	p.opening = true
	p.opens++
	go func() {
		s := p.c.dialStream(p.at)
		if s != nil {
			p.put(s)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.opening = false
		if s == nil {
			p.opens = maxOpens
		}
	}()
}
