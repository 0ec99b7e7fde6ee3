package rpc

import (
	"bytes"
	"fmt"
)

// SendUrgent sends a message to the peer's Handlers.Urgent in a packet of its own, without retransmission. A large one
// is sent in the background. It copies msg.
func (p *Peer) SendUrgent(msg []byte) error {
	if len(msg) > MaxTransfer {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(msg), MaxTransfer)
	}
	if len(msg) < p.e.MaxMessage() { // the path may need a byte to mark it
		w := newPacket(p.out.header, frame{kind: kindUrgent, body: msg})
		w.urgent = true
		p.sendPacket(p.Relay(), w)
		return nil
	}
	f := frame{kind: kindUrgent, body: bytes.Clone(msg)}
	return p.e.spawnLarge(&p.urgent, func() { p.sendLarge(p.Relay(), f) })
}
