package rpc

import (
	"fmt"
	"math"
	"slices"
	"sync"
)

const (
	// maxQueued bounds the bytes queued for one member: a few milliseconds on a fast network. A longer queue would not
	// help, because the protocol retransmits a request within 100 ms.
	maxQueued = 1 << 20
	// maxFlushed is how many packets a caller sends on behalf of others before it hands the queue to a new goroutine.
	// Without it, a call might never return under constant load.
	maxFlushed = 4
)

// Send sends a message of up to MaxMessage bytes to the peer's Handlers.Packet, without retransmission. It copies msg.
func (p *Peer) Send(msg []byte) error {
	if !p.fits(msg) {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(msg), p.e.MaxMessage())
	}
	return p.out.add(frame{kind: kindMsg, body: msg})
}

// QueueSend is like Send, but the message waits to share a packet with the next one, or until [Endpoint.Flush].
func (p *Peer) QueueSend(msg []byte) error {
	if !p.fits(msg) {
		return p.Send(msg)
	}
	defer p.e.noteQueued(p)
	return p.out.enqueue(frame{kind: kindMsg, body: msg})
}

// QueueRequest is like Request, but a request that fits into a packet waits as in QueueSend. It is for background
// work, so the first retransmission may come up to one step of Config.Grid later.
func (p *Peer) QueueRequest(msg []byte, done func(reply []byte, err error)) error {
	if !p.fits(msg) || p.theirSession.Load() == 0 {
		return p.Request(msg, done)
	}
	r, err := p.newCall(kindRequest, msg, true, done)
	if err == nil {
		_ = p.out.enqueue(r.frame()) // a full queue counts as packet loss
		p.e.noteQueued(p)
	}
	return err
}

// noteQueued makes the next Flush visit a peer. Call it after queuing a frame.
func (e *Endpoint) noteQueued(p *Peer) {
	if !p.queued.Swap(true) {
		e.queuedMu.Lock()
		e.queued = append(e.queued, p)
		e.queuedMu.Unlock()
	}
}

// Flush sends what QueueSend and QueueRequest have left waiting.
func (e *Endpoint) Flush() {
	e.queuedMu.Lock()
	queued := e.queued
	e.queued = nil
	e.queuedMu.Unlock()
	for _, p := range queued {
		p.queued.Store(false)
		p.out.send()
	}
}

// batcher packs the frames for one member into packets. A caller that finds it idle sends immediately, and frames that
// arrive during that write share the next packet. Batching therefore adds no latency when idle and saves packets under
// load. It is safe for concurrent use.
type batcher struct {
	header header
	space  int               // bytes of frames that fit a packet, > frameOverhead
	write  func(*packet)     // sends one packet
	spawn  func(func()) bool // runs a function on another goroutine, unless the node is closed
	drop   func()            // counts a frame that did not fit the queue

	mu      sync.Mutex
	sending bool
	queue   []*packet
}

// add queues one frame and sends the queue. It copies the body.
func (b *batcher) add(f frame) error {
	err := b.enqueue(f)
	b.send()
	return err
}

// enqueue queues one frame for the next send. It copies the body.
func (b *batcher) enqueue(f frame) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.queue)
	fitsLastPacket := n > 0 && b.queue[n-1].Len()+frameOverhead+len(f.body) <= headerOverhead+b.space
	switch {
	case fitsLastPacket:
		f.write(&b.queue[n-1].Writer)
	case n*b.space < maxQueued:
		b.queue = append(b.queue, newPacket(b.header, f))
	default:
		b.drop()
		return ErrBusy
	}
	return nil
}

// send writes the queued packets, unless another caller is doing so.
func (b *batcher) send() {
	if b.hold() {
		b.release()
	}
}

// hold makes the caller the sender, unless there is one. If it returns true, frames queue up until release.
func (b *batcher) hold() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	idle := !b.sending
	b.sending = true
	return idle
}

// release writes the queued packets, and ends a hold.
func (b *batcher) release() {
	if emptied := b.flush(maxFlushed); !emptied {
		b.spawn(func() { b.flush(math.MaxInt) })
	}
}

// flush sends up to maxPackets packets and reports whether the queue is empty. Only the goroutine that set sending may
// call it.
func (b *batcher) flush(maxPackets int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ; maxPackets > 0 && len(b.queue) > 0; maxPackets-- {
		w := b.queue[0]
		b.queue = slices.Delete(b.queue, 0, 1)
		b.mu.Unlock()
		b.write(w)
		b.mu.Lock()
	}
	b.sending = len(b.queue) > 0
	return !b.sending
}
