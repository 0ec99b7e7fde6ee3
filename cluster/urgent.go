package cluster

import "fmt"

const (
	// urgentDatagram stands before an ordinary datagram, so that the reader can tell it apart without opening it.
	urgentDatagram = 0xb7
	// urgentStreams bounds the large urgent messages that are on their way to one member.
	urgentStreams = 4
)

func urgent(b []byte) bool { return len(b) > 0 && b[0] == urgentDatagram }

// SendUrgent sends a message to a member's Events.Urgent, in a packet of its own. The message does not wait behind
// those of Send, here or there. It may be lost, doubled or reordered. A message that is too large for a packet goes
// over a stream in the background. SendUrgent copies msg and never waits for the network.
// Errors: ErrUnknownMember, ErrTooLarge above MaxTransfer, ErrBusy, ErrClosed.
func (c *Cluster) SendUrgent(to string, msg []byte) error {
	p, err := c.peer(to)
	if err != nil {
		return err
	}
	if 1+len(msg) > c.MaxMessage() {
		return c.streamUrgent(p, msg)
	}
	h, head := c.headerTo(p), 1+c.sealing.head()
	size := h.size() + frameOverhead + len(msg)
	b := make([]byte, head+size+c.sealing.tail())
	b[0] = urgentDatagram
	c.sealing.seal(appendFrame(appendPacket(b[1:head], &h, 1, nil), kindUrgent, 0, msg)) // in place: b has the room
	c.post(p, b, size)
	return nil
}

func (c *Cluster) streamUrgent(p *peer, msg []byte) error {
	if len(msg) > MaxTransfer {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(msg), MaxTransfer)
	}
	if p.urgent.Add(1) > urgentStreams {
		p.urgent.Add(-1)
		c.n.dropBusy.Add(1)
		return ErrBusy
	}
	b := c.streamPacket(p, kindUrgent, 0, msg)
	if !c.spawn(func() {
		defer p.urgent.Add(-1)
		_ = c.stream(p, b)
	}) {
		return ErrClosed
	}
	return nil
}
