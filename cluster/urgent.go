package cluster

import "fmt"

const (
	// urgentDatagram stands before an ordinary datagram, so that the reader can tell it apart without opening it.
	urgentDatagram = 0xb7
	// urgentStreams bounds the large urgent messages that are on their way to one member.
	urgentStreams = 4
)

func isUrgent(b []byte) bool { return len(b) > 0 && b[0] == urgentDatagram }

// SendUrgent sends a message to a member's Events.Urgent, in a packet of its own. The message does not wait behind
// those of Send, here or there. It may be lost, doubled or reordered. A message that is too large for a packet goes
// over a stream in the background. SendUrgent copies msg and never waits for the network.
// Errors: ErrUnknownMember, ErrTooLarge above MaxTransfer, ErrBusy, ErrClosed.
func (c *Cluster) SendUrgent(to string, msg []byte) error {
	p, err := c.peer(to)
	if err != nil {
		return err
	}
	if len(msg) > MaxTransfer {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(msg), MaxTransfer)
	}
	w := newPacket(c.inc, p.inc, frame{kind: kindUrgent, body: msg})
	if len(msg) < c.MaxMessage() {
		c.sendPacket(p, w, urgentDatagram)
		return nil
	}
	if p.urgent.Add(1) > urgentStreams {
		p.urgent.Add(-1)
		c.counters.dropBusy.Add(1)
		return ErrBusy
	}
	started := c.spawn(func() {
		defer p.urgent.Add(-1)
		c.sendStream(p, w)
	})
	if !started {
		return ErrClosed
	}
	return nil
}
