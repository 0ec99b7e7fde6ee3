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
	// maxFragmented is the largest body that travels as several packets. A stream for each would use up the ports.
	// A larger burst would overflow the receive buffer that kernels give by default.
	maxFragmented = 64 << 10
	// fragmentHeader stands before each fragment: the kind of the whole, the index and the count, a byte each.
	fragmentHeader = 3
	// maxPartial bounds the incomplete messages that are kept for one process.
	maxPartial = 256
	// streamPause is the least time between two streams with the same message.
	streamPause = 100 * time.Millisecond
)

// message is a request or an answer, which may have to be sent several times. Its frame never changes.
type message struct {
	frame
	fragmentable bool        // it may travel in fragments; true only for Request
	direct       bool        // it must not be relayed; true only for CheckLink
	streaming    atomic.Bool // a stream has it, or has had it a moment ago
	streams      int         // completed streams; guarded by streaming
}

// transmit sends a message in a packet, in fragments, or over a stream in the background. A failure counts as a loss.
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

// sendOverStream does nothing while an earlier stream has the same message.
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
			pause <<= min(m.streams, 4) // the bytes may still be on their way
		}
		time.AfterFunc(pause, func() { m.streaming.Store(false) })
	})
}

// reassembler joins the fragments that one process sends. The fragments of a message may come from different repeats.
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

// add takes a fragment, and returns the whole frame with the last one.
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

// sweep drops the messages that have stopped growing, such as the rest of a needless repeat.
func (a *reassembler) sweep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.partial, func(_ partialKey, m *partial) bool { return time.Since(m.touched) > antiEntropyEvery })
}
