package rpc

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxFragmented is the largest body that is split into packets. A TCP connection for each such message would exhaust
	// the ephemeral ports, and a larger burst would overflow the kernel's default receive buffer.
	maxFragmented = 64 << 10
	// fragmentHeader is the size of a fragment's header: one byte each for the message's kind, the index and the count.
	fragmentHeader = 3
	// maxPartial bounds the incomplete messages that are kept for one process.
	maxPartial = 256
	// largePause is the minimum time between two large packets that carry the same message.
	largePause = 100 * time.Millisecond
)

// message is a request or response that may have to be retransmitted.
type message struct {
	kind         kind
	id           uint64
	body         []byte
	session      atomic.Uint64 // of a request; set once, before its first transmission
	fragmentable bool          // may be fragmented; true only for Request
	direct       bool          // must not be relayed; true only for Echo
	sendingLarge atomic.Bool   // a large packet is carrying it, or just has
	largeSent    int           // completed large packets; guarded by sendingLarge
}

func (m *message) frame() frame { return frame{m.kind, m.id, m.session.Load(), m.body} }

// transmit sends a message in a packet, in fragments, or in a large packet. Errors count as packet loss.
func (p *Peer) transmit(m *message) {
	switch {
	case m.direct && isUDPTest(m.body):
		p.sendUDPTest(m.frame())
	case p.fits(m.body) && m.direct:
		p.sendPacket(nil, newPacket(p.out.header, m.frame()))
	case p.fits(m.body):
		_ = p.out.add(m.frame())
	case m.fragmentable && len(m.body) <= maxFragmented:
		p.sendFragments(m)
	default:
		p.transmitLarge(m)
	}
}

func (p *Peer) sendFragments(m *message) {
	size := p.e.MaxMessage() - fragmentHeader
	count := (len(m.body) + size - 1) / size
	var b []byte
	index := 0
	for fragment := range slices.Chunk(m.body, size) {
		b = append(b[:0], byte(m.kind), byte(index), byte(count))
		b = append(b, fragment...)
		_ = p.out.add(frame{kind: kindFragment, id: m.id, session: m.session.Load(), body: b})
		index++
	}
}

// transmitLarge sends m with Path.SendLarge in the background, unless an earlier call is still carrying it.
func (p *Peer) transmitLarge(m *message) {
	if !m.sendingLarge.CompareAndSwap(false, true) {
		return
	}
	relay := p.Relay()
	if m.direct {
		relay = nil
	}
	p.e.cfg.Spawn(func() {
		pause := largePause
		if p.sendLarge(relay, m.frame()) {
			m.largeSent++
			pause <<= min(m.largeSent, 4) // the bytes may still be in flight
		}
		time.AfterFunc(pause, func() { m.sendingLarge.Store(false) })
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
	return frame{key.kind, f.id, f.session, bytes.Join(m.fragments, nil)}, true
}

// sweep drops incomplete messages that have stalled, such as the remains of a spurious retransmission.
func (a *reassembler) sweep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.partial, func(_ partialKey, m *partial) bool { return time.Since(m.touched) > sweepInterval })
}
