package cluster

import (
	"fmt"

	"github.com/jatah-io/jatah/cluster/internal/transport"
)

// SendUrgent sends a message to a member's Events.Urgent in a packet of its own, bypassing both the send and the
// receive queue. The message may be lost, duplicated or reordered. If it is too large for a packet, it is sent over a
// stream in the background. SendUrgent copies msg and never blocks on the network. It fails for the same reasons as
// [Cluster.Request].
func (c *Cluster) SendUrgent(to string, msg []byte) error {
	p, err := c.peer(to)
	if err != nil {
		return err
	}
	if len(msg) > maxTransfer {
		return fmt.Errorf("%w: %d bytes, at most %d", errTooLarge, len(msg), maxTransfer)
	}
	w := newPacket(c.inc, p.inc, frame{kind: kindUrgent, body: msg})
	if len(msg) < c.MaxMessage() {
		c.sendPacket(p, c.relayFor(p), w, transport.UrgentPrefix)
		return nil
	}
	return c.spawnStream(&p.urgent, func() { c.sendStream(p, c.relayFor(p), w) })
}
