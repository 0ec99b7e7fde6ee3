package cluster

import (
	"slices"
	"sync"

	"github.com/jatah-io/jatah/internal/wire"
)

// A packet is a row of msgpack values: the incarnations of the sender and of the receiver, and then kind, id and body
// of each frame. A stream carries a packet with one frame. Frames of unknown kinds are counted and dropped.

// kind is the type of a frame.
type kind uint8

const (
	kindMsg      kind = iota + 1 // to Events.Packet
	kindUrgent                   // to Events.Urgent
	kindRequest                  // to Events.Request; answered
	kindCall                     // to Events.Call; answered
	kindControl                  // to this package; answered
	kindAnswer                   // has the id of its request
	kindError                    // an answer whose body is the text of an error
	kindPoll                     // asks again for the answer to a request that is larger than a packet
	kindAck                      // the caller has the answer
	kindFragment                 // a part of a request or an answer
	kindEnd
)

const (
	// headerOverhead is the most that the two incarnations take.
	headerOverhead = 9 + 9
	// frameOverhead is the most that kind, id and length add to a body in a datagram.
	frameOverhead = 1 + 9 + 3
	// firstID makes all ids take 9 bytes, so that CheckLink can fill a packet exactly.
	firstID = 1 << 32
)

type frame struct {
	kind kind
	id   uint64
	body []byte
}

func (f frame) write(w *wire.Writer) {
	w.Uint(uint64(f.kind))
	w.Uint(f.id)
	w.Blob(f.body)
}

// readFrame does not copy the body.
func readFrame(r *wire.Reader) frame {
	var f frame
	f.kind = kind(min(r.Uint(), uint64(kindEnd)))
	f.id = r.Uint()
	f.body = r.Blob()
	return f
}

// packet is a packet that is being written.
type packet struct {
	wire.Writer
	sealed []byte // room for its datagram
}

var (
	packets = sync.Pool{New: func() any { return new(packet) }}
	readers = sync.Pool{New: func() any { return new(wire.Reader) }}
)

func newPacket(from, to Incarnation, first frame) *packet {
	w := packets.Get().(*packet)
	w.Reset()
	w.Uint(from)
	w.Uint(to)
	first.write(&w.Writer)
	return w
}

// sendPacket seals a packet, and writes it to the socket after a prefix. The packet must not be used afterwards.
func (c *Cluster) sendPacket(p *peer, w *packet, prefix ...byte) {
	defer packets.Put(w)
	head := len(prefix) + c.sealer.HeaderSize()
	size := head + w.Len() + c.sealer.TrailerSize()
	w.sealed = slices.Grow(w.sealed[:0], size)[:size]
	copy(w.sealed, prefix)
	copy(w.sealed[head:], w.Bytes())
	c.sealer.Seal(w.sealed[len(prefix) : head+w.Len()]) // in place: the trailer has room
	if err := c.transport.SendDatagram(w.sealed, p.addr(), p.dest); err != nil {
		c.counters.sendErrors.Add(1)
		return
	}
	c.counters.packetsOut.Add(1)
	c.counters.bytesOut.Add(int64(w.Len()))
}

// sendStream sends a packet over a stream of its own, and says whether it was written. It blocks meanwhile.
func (c *Cluster) sendStream(p *peer, w *packet) bool {
	if err := c.ml.SendReliable(&p.node, w.Bytes()); err != nil {
		c.counters.sendErrors.Add(1)
		return false
	}
	c.counters.streamsOut.Add(1)
	c.counters.bytesOut.Add(int64(w.Len()))
	return true
}

// receiveDatagram takes one of our datagrams, which it may change. It does not block.
func (c *Cluster) receiveDatagram(b []byte) {
	b, ok := c.sealer.Open(b)
	if !ok {
		c.counters.dropForeign.Add(1)
		return
	}
	if from := c.receive(b); from != nil {
		from.heard.Add(1)
	}
}

// receive takes a packet. It returns the sender, or nil if it has dropped the packet. It does not block.
func (c *Cluster) receive(b []byte) *peer {
	c.counters.packetsIn.Add(1)
	c.counters.bytesIn.Add(int64(len(b)))
	r := readers.Get().(*wire.Reader)
	defer readers.Put(r)
	r.Reset(b)
	sender := process(r.Uint())
	receiver := r.Uint()
	s := c.snap.Load()
	from := s.byProc[sender]
	switch {
	case r.Err() != nil:
		c.counters.dropMalformed.Add(1)
		return nil
	case from == nil:
		c.counters.dropUnknown.Add(1)
		c.noteUnknownSender(sender)
		return nil
	case receiver != c.inc:
		c.counters.dropStale.Add(1)
		return nil
	}
	holder := s.byName[from.name]
	if holder != from {
		c.revokeDeath(from)
	}
	for r.More() {
		f := readFrame(r)
		if r.Err() != nil {
			c.counters.dropMalformed.Add(1)
		} else {
			c.dispatch(from, holder, f)
		}
	}
	return from
}

// dispatch acts on a frame. holder is the member that has the sender's name, if there is one.
func (c *Cluster) dispatch(from, holder *peer, f frame) {
	// A request may overtake the news that its sender has joined, or follow the news that it has left.
	joiningOrLeft := holder == nil && from.name != c.cfg.Name
	earlyOrLateRequest := f.kind == kindRequest && joiningOrLeft
	accepted := holder == from || earlyOrLateRequest
	switch {
	case f.kind >= kindEnd:
		c.counters.dropNewer.Add(1)
	case f.kind == kindAnswer, f.kind == kindError:
		from.answered(f)
	case f.kind == kindPoll:
		c.admit(from, f)
	case f.kind == kindAck:
		from.replies.keep(f.id, nil)
	case f.kind == kindFragment:
		if whole, ok := from.fragments.add(f); ok && whole.kind != kindFragment {
			c.dispatch(from, holder, whole)
		}
	case f.kind == kindControl:
		c.serve(from, f)
	case !c.ready.Load(), !accepted: // the kinds below are for members
		c.counters.dropUnknown.Add(1)
	case f.kind == kindRequest, f.kind == kindCall:
		c.serve(from, f)
	case f.kind == kindMsg && c.events.Packet != nil:
		c.events.Packet(from.name, f.body)
	case f.kind == kindUrgent && c.events.Urgent != nil:
		c.events.Urgent(from.name, f.body)
	}
}
