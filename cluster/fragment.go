package cluster

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxFragmented is the largest body that is split into packets. Opening a stream for each such message would exhaust
	// the ephemeral ports, and a larger burst would overflow the kernel's default receive buffer.
	maxFragmented = 64 << 10
	// fragmentHeader is the size of a fragment's header: one byte each for the message's kind, the index and the count.
	fragmentHeader = 3
	// maxPartial bounds the incomplete messages that are kept for one process.
	maxPartial = 256
	// streamPause is the minimum time between two streams that carry the same message.
	streamPause = 100 * time.Millisecond
)

// message is a request or response that may have to be retransmitted. Its frame is immutable.
type message struct {
	frame
	fragmentable bool        // may be fragmented; true only for Request
	direct       bool        // must not be relayed; true only for CheckLink
	streaming    atomic.Bool // a stream is carrying it, or just has
	streams      int         // completed streams; guarded by streaming
}

// transmit sends a message in a packet, in fragments, or over a stream in the background. Errors count as packet loss.
func (c *Cluster) transmit(p *peer, m *message) {
	switch {
	case p.fits(m.body) && m.direct:
		c.sendPacket(p, nil, newPacket(c.inc, p.inc, m.frame))
	case p.fits(m.body):
		_ = p.out.add(m.kind, m.id, m.body)
	case m.fragmentable && len(m.body) <= maxFragmented:
		c.sendFragments(p, m)
	default:
		c.sendOverStream(p, m)
	}
}

func (c *Cluster) sendFragments(p *peer, m *message) {
	size := c.MaxMessage() - fragmentHeader
	count := (len(m.body) + size - 1) / size
	var b []byte
	index := 0
	for fragment := range slices.Chunk(m.body, size) {
		b = append(b[:0], byte(m.kind), byte(index), byte(count))
		b = append(b, fragment...)
		_ = p.out.add(kindFragment, m.id, b)
		index++
	}
}

// sendOverStream sends m in the background, unless an earlier stream is still carrying it.
func (c *Cluster) sendOverStream(p *peer, m *message) {
	if !m.streaming.CompareAndSwap(false, true) {
		return
	}
	relay := c.relayFor(p)
	if m.direct {
		relay = nil
	}
	c.spawn(func() {
		pause := streamPause
		if c.sendStream(p, relay, newPacket(c.inc, p.inc, m.frame)) {
			m.streams++
			pause <<= min(m.streams, 4) // the bytes may still be in flight
		}
		time.AfterFunc(pause, func() { m.streaming.Store(false) })
	})
}

// reassembler reassembles the fragments from one process. It can combine fragments of different retransmissions.
type reassembler struct {
	mu      sync.Mutex
	partial map[partialKey]*partial
}

type partialKey struct {
	kind kind
	slot uint64
}

type partial struct {
	id        uint64
	fragments [][]byte
	missing   int
	touched   time.Time
}

// add stores a fragment, and returns the whole frame once it is complete.
func (a *reassembler) add(f frame) (whole frame, ok bool) {
	if len(f.body) <= fragmentHeader {
		return whole, false
	}
	key := partialKey{kind: kind(f.body[0]), slot: f.id % maxSlots}
	i := int(f.body[1])
	count := int(f.body[2])
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.partial[key]
	if m == nil || m.id < f.id {
		if a.partial == nil || len(a.partial) >= maxPartial {
			a.partial = make(map[partialKey]*partial)
		}
		m = &partial{id: f.id, fragments: make([][]byte, count), missing: count}
		a.partial[key] = m
	}
	if m.id != f.id || i >= len(m.fragments) || m.fragments[i] != nil {
		return whole, false
	}
	m.fragments[i] = bytes.Clone(f.body[fragmentHeader:])
	m.touched = time.Now()
	m.missing--
	if m.missing > 0 {
		return whole, false
	}
	delete(a.partial, key)
	return frame{key.kind, f.id, bytes.Join(m.fragments, nil)}, true
}

// sweep drops incomplete messages that have stalled, such as the remains of a spurious retransmission.
func (a *reassembler) sweep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.partial, func(_ partialKey, m *partial) bool { return time.Since(m.touched) > antiEntropyInterval })
}
