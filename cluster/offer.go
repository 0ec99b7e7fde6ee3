package cluster

import (
	"unique"

	"github.com/jatah-io/jatah/cluster/internal/stream"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

// The two ends of a stream tell each other about their limits. Each end makes an offer, which is the same on all of its
// streams, and a server also gives each instance an answer of its own. This package does not read either. Only
// the latest value counts, and it is sent only when it changes.

// SetOffer sets what this node tells the other end of each stream, now and when one connects: see [Cluster.Offer] and
// [Cluster.Instances]. It has at most 16 MiB, and must not be modified afterwards.
func (c *Cluster) SetOffer(b []byte) {
	c.changeView(func() { c.offer = b })
}

// Offer returns what a server has passed to [Cluster.SetOffer], or nil if this node has no stream to it. An empty name
// means any server. The caller must not modify the result.
func (c *Cluster) Offer(server string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.streamed {
		if p.conn != nil && (server == "" || p.name == server) {
			return p.conn.offer
		}
	}
	return nil
}

// Instance is an instance that has made an offer to this server.
type Instance struct {
	Process   uint64                // see Member.Process
	Offer     unique.Handle[string] // interned, because a thousand instances of one program make the same offer
	Connected bool                  // it has a stream now
	Left      bool                  // it has announced that it is stopping
}

// Instances lists the instances in no order. Each stays in the list for five seconds after the end of its stream.
func (c *Cluster) Instances() (all []Instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for proc, p := range c.streamed {
		if p.offer != (unique.Handle[string]{}) {
			all = append(all, Instance{Process: proc, Offer: p.offer, Connected: p.conn != nil, Left: p.left})
		}
	}
	return all
}

// SetAnswer sets what this server tells one instance on its current stream: see [Cluster.Answers]. A later stream needs
// another call. b must not be modified afterwards.
func (c *Cluster) SetAnswer(process uint64, b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.streamed[process]; p != nil && p.conn != nil {
		p.conn.Update(stream.Answer, b)
	}
}

// Answers has one entry for each server to which this instance has a stream: what that server has passed to
// [Cluster.SetAnswer], or nil. The caller must not modify the entries.
func (c *Cluster) Answers() (all [][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.streamed {
		if p.conn != nil {
			all = append(all, p.conn.answer)
		}
	}
	return all
}

// Updates signals to one receiver that a server has got an offer, or that an instance has got an answer.
func (c *Cluster) Updates() <-chan struct{} { return c.updates }

// noteOffer stores the offer of an instance, unless a newer stream has replaced the one that carried it.
func (g *gossip) noteOffer(p *peer, conn *connection, b []byte) {
	offer := unique.Make(string(b))
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.conn == conn {
		p.offer = offer
		chans.Signal(g.updates)
	}
}
