package cluster

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/wire"
)

// A packet is a sequence of msgpack values: the hop, the incarnations of the sender and the receiver, and then the
// kind, ID and body of each frame. A stream carries a packet with one frame. Frames of unknown kinds are counted and
// dropped.

// kind is the type of a frame.
type kind uint8

const (
	kindMsg       kind = iota + 1 // to Events.Packet
	kindUrgent                    // to Events.Urgent
	kindRequest                   // to Events.Request; expects a response
	kindCall                      // to Events.Call; expects a response
	kindControl                   // to this package; expects a response
	kindResponse                  // has the ID of its request
	kindError                     // a response whose body is an error text
	kindPoll                      // asks to retransmit the response to a request larger than a packet
	kindAck                       // the caller has received the response
	kindFragment                  // part of a request or response
	kindEcho                      // a request of CheckLink; never relayed
	kindRelayPing                 // tests a relay; expects kindRelayPong
	kindUseRelay                  // a kindRelayPing that also asks the receiver to send through that relay
	kindRelayPong                 // shows that a relay works
	kindEnd
)

const (
	// headerOverhead is the maximum encoded size of the hop and the two incarnations.
	headerOverhead = 1 + 9 + 9
	// frameOverhead is the maximum encoded size of a frame's kind, ID and length in a datagram.
	frameOverhead = 1 + 9 + 3
	// firstID makes every ID encode to 9 bytes, so that CheckLink can fill a packet exactly.
	firstID = 1 << 32
	// maxStreams bounds the large urgent messages in flight to one member, and separately the relayed ones.
	maxStreams = 4
)

// isRouteFrame reports whether frames of this kind belong to the relay protocol.
func (k kind) isRouteFrame() bool {
	return k == kindRelayPing || k == kindUseRelay || k == kindRelayPong
}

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

// packet is an outgoing packet.
type packet struct {
	wire.Writer
	encoded []byte // buffer for its datagram
}

var packets = sync.Pool{New: func() any { return new(packet) }}

func newPacket(from, to Incarnation, first frame) *packet {
	w := packets.Get().(*packet)
	w.Reset()
	w.Uint(uint64(hopDirect))
	w.Uint(from)
	w.Uint(to)
	first.write(&w.Writer)
	return w
}

// setHop overwrites the first byte, relying on msgpack to encode a small integer as a single byte.
func (w *packet) setHop(h hop) { w.Bytes()[0] = byte(h) }

// sendPacket sends a datagram directly, and a copy through the relay unless that is nil.
// The packet must not be used afterwards.
func (c *Cluster) sendPacket(p, relay *peer, w *packet, prefix ...byte) {
	defer packets.Put(w)
	p.route.sent.Store(true)
	c.writeDatagram(p, w, prefix...)
	if relay != nil {
		w.setHop(hopToRelay)
		c.writeDatagram(relay, w, prefix...)
	}
}

// writeDatagram encodes a packet and writes it to the socket, preceded by prefix.
func (c *Cluster) writeDatagram(p *peer, w *packet, prefix ...byte) {
	head := len(prefix) + c.codec.HeaderSize()
	size := head + w.Len() + c.codec.TrailerSize()
	w.encoded = slices.Grow(w.encoded[:0], size)[:size]
	copy(w.encoded, prefix)
	copy(w.encoded[head:], w.Bytes())
	c.codec.Encode(w.encoded[len(prefix) : head+w.Len()]) // in place: the buffer includes the trailer
	if err := c.transport.SendDatagram(w.encoded, p.addr(), p.dest); err != nil {
		c.counters.sendErrors.Add(1)
		return
	}
	c.counters.packetsOut.Add(1)
	c.counters.bytesOut.Add(int64(w.Len()))
}

// sendStream calls writeStream, through the relay if there is one. Unlike sendPacket, it does not also try the direct
// link, because a dial over a failed link blocks for seconds.
func (c *Cluster) sendStream(p, relay *peer, w *packet) bool {
	if relay == nil {
		return c.writeStream(p, w)
	}
	w.setHop(hopToRelay)
	return c.writeStream(relay, w)
}

// spawnStream runs send in the background. It returns errBusy if running has reached maxStreams, or ErrClosed.
func (c *Cluster) spawnStream(running *atomic.Int32, send func()) error {
	if running.Add(1) > maxStreams {
		running.Add(-1)
		c.counters.dropBusy.Add(1)
		return errBusy
	}
	started := c.spawn(func() {
		defer running.Add(-1)
		send()
	})
	if !started {
		return ErrClosed
	}
	return nil
}

// writeStream sends a packet over a new stream and reports whether it was written. It blocks.
func (c *Cluster) writeStream(p *peer, w *packet) bool {
	if err := c.ml.SendReliable(&p.node, w.Bytes()); err != nil {
		c.counters.sendErrors.Add(1)
		return false
	}
	c.counters.streamsOut.Add(1)
	c.counters.bytesOut.Add(int64(w.Len()))
	return true
}

// receiveDatagram handles one of our datagrams, and may modify it. It does not block.
func (c *Cluster) receiveDatagram(b []byte) {
	b, ok := c.codec.Decode(b)
	if !ok {
		c.counters.dropForeign.Add(1)
		return
	}
	if from := c.receive(b); from != nil {
		from.received.Add(1)
	}
}

// receive handles a packet without blocking. It returns the sender if the packet was accepted and was not relayed.
func (c *Cluster) receive(b []byte) *peer {
	c.counters.packetsIn.Add(1)
	c.counters.bytesIn.Add(int64(len(b)))
	r := wire.GetReader(b)
	defer r.Release()
	via := hop(r.Uint())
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
	case via == hopToRelay:
		c.forward(from, receiver, readFrame(r).kind, b)
		return from
	case receiver != c.inc:
		c.counters.dropStale.Add(1)
		return nil
	}
	holder := s.byName[from.name]
	if holder != from {
		c.revokeDeath(from)
	}
	c.receiveFrames(r, via, from, holder)
	if via == hopFromRelay {
		return nil
	}
	return from
}

// receiveFrames handles the frames of a packet. What their handlers send back at once shares a packet too.
func (c *Cluster) receiveFrames(r *wire.Reader, via hop, from, holder *peer) {
	holds := false
	for r.More() {
		f := readFrame(r)
		if !holds && r.More() {
			holds = from.out.hold()
		}
		switch {
		case r.Err() != nil:
			c.counters.dropMalformed.Add(1)
		case !f.kind.isRouteFrame():
			c.dispatch(from, holder, f)
		case via == hopFromRelay:
			c.handleRouteFrame(from, f)
		}
	}
	if holds {
		from.out.release()
	}
}

// dispatch handles a frame. holder is the member that holds the sender's name, or nil.
func (c *Cluster) dispatch(from, holder *peer, f frame) {
	// A request may arrive before this node learns that its sender has joined, or after it learns that it has left.
	joiningOrLeft := holder == nil && from.name != c.cfg.Name
	earlyOrLateRequest := f.kind == kindRequest && joiningOrLeft
	accepted := holder == from || earlyOrLateRequest
	switch {
	case f.kind >= kindEnd:
		c.counters.dropNewer.Add(1)
	case f.kind == kindResponse, f.kind == kindError:
		from.handleResponse(f)
	case f.kind == kindPoll:
		c.admit(from, f)
	case f.kind == kindAck:
		from.replies.store(f.id, nil)
	case f.kind == kindFragment:
		if whole, ok := from.fragments.add(f); ok && whole.kind != kindFragment {
			c.dispatch(from, holder, whole)
		}
	case f.kind == kindControl, f.kind == kindEcho:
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
