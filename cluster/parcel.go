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
	// maxSplit is the largest body that travels as several packets. A stream for each of them would use up the ports.
	// A larger burst would overflow the receive buffer that kernels give by default.
	maxSplit = 64 << 10
	// pieceHead stands before each piece: the kind of the whole, the piece's number and the count, a byte each.
	pieceHead = 3
	// maxPartial bounds the incomplete parcels that are kept for one process.
	maxPartial = 256
	// streamPause is the least time between two streams with the same parcel.
	streamPause = 100 * time.Millisecond
)

// parcel is a request or an answer, which may have to be sent several times. Its frame never changes.
type parcel struct {
	frame
	split     bool        // it may travel in pieces; true only for Request
	streaming atomic.Bool // a stream has it, or has had it a moment ago
	streams   int         // completed streams; guarded by streaming
}

// ship sends a parcel in a packet, in pieces, or over a stream in the background. A failure counts as a loss.
func (c *Cluster) ship(p *peer, m *parcel) {
	switch {
	case p.fits(m.body):
		_ = p.out.add(m.kind, m.id, m.body)
	case m.split && len(m.body) <= maxSplit:
		c.sendFragments(p, m)
	default:
		c.sendOverStream(p, m)
	}
}

func (c *Cluster) sendFragments(p *peer, m *parcel) {
	size := c.MaxMessage() - pieceHead
	count := (len(m.body) + size - 1) / size
	var b []byte
	index := 0
	for fragment := range slices.Chunk(m.body, size) {
		b = append(b[:0], byte(m.kind), byte(index), byte(count))
		b = append(b, fragment...)
		_ = p.out.add(kindPiece, m.id, b)
		index++
	}
}

// sendOverStream does nothing while an earlier stream has the same message.
func (c *Cluster) sendOverStream(p *peer, m *parcel) {
	if !m.streaming.CompareAndSwap(false, true) {
		return
	}
	c.spawn(func() {
		pause := streamPause
		if c.stream(p, newPacket(c.inc, p.inc, m.frame)) {
			m.streams++
			pause <<= min(m.streams, 4) // the bytes may still be on their way
		}
		time.AfterFunc(pause, func() { m.streaming.Store(false) })
	})
}

// assembler joins the pieces that one process sends. The pieces of a message may come from different repeats.
type assembler struct {
	mu      sync.Mutex
	partial map[partialKey]*partial
}

type partialKey struct {
	kind kind
	slot uint64
}

type partial struct {
	id      uint64
	pieces  [][]byte
	missing int
	touched time.Time
}

// add takes a piece, and returns the whole frame with the last one.
func (a *assembler) add(f frame) (whole frame, ok bool) {
	if len(f.body) <= pieceHead {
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
		m = &partial{id: f.id, pieces: make([][]byte, count), missing: count}
		a.partial[key] = m
	}
	if m.id != f.id || i >= len(m.pieces) || m.pieces[i] != nil {
		return whole, false
	}
	m.pieces[i] = bytes.Clone(f.body[pieceHead:])
	m.touched = time.Now()
	m.missing--
	if m.missing > 0 {
		return whole, false
	}
	delete(a.partial, key)
	return frame{key.kind, f.id, bytes.Join(m.pieces, nil)}, true
}

// sweep drops the parcels that have stopped growing, such as the rest of a needless repeat.
func (a *assembler) sweep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.partial, func(_ partialKey, m *partial) bool { return time.Since(m.touched) > compareEvery })
}
