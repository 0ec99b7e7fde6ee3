package cluster

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

// antiEntropyEvery is how often a node compares views with some member. Jitter adds up to half of it.
const antiEntropyEvery = 3 * time.Second

// antiEntropyLoop repairs views that gossip has missed, until the node leaves.
func (c *Cluster) antiEntropyLoop() {
	for c.sleep(antiEntropyEvery + rand.N(antiEntropyEvery/2)) {
		c.mu.Lock()
		gone := c.meta.State == leaving
		c.mu.Unlock()
		if gone {
			return
		}
		c.compareDigests()
		c.sweep()
	}
}

// sweep drops answers that are no longer needed, and members that left long ago.
func (c *Cluster) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		p.replies.sweep()
		p.fragments.sweep()
	}
	for _, p := range c.gone {
		p.replies.sweep()
		p.fragments.sweep()
	}
	c.refreshView()
}

// compareDigests asks a random process for its digest of living processes. If they differ, the two exchange states.
// Gossip sometimes misses a node, and this finds it within seconds. It costs two small packets every few seconds.
func (c *Cluster) compareDigests() {
	all := c.livePeers()
	if len(all) == 0 {
		return
	}
	p := all[rand.IntN(len(all))]
	ctx, cancel := context.WithTimeout(c.ctx, controlTimeout)
	defer cancel()
	answer, err := c.sendControl(ctx, p, control{Op: opDigest})
	var theirs digestAnswer
	if err == nil {
		err = wire.Unmarshal(answer, &theirs)
	}
	same := err == nil && theirs.Digest == c.digest()
	if !same && c.ctx.Err() == nil { // no answer: it may not know us
		_ = c.pushPull(p.addr())
	}
}

// digest hashes the living processes and the metadata that affects views. The order does not matter.
func (c *Cluster) digest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := digestOne(&c.meta)
	for _, p := range c.peers {
		if !p.left {
			sum += digestOne(&p.meta)
		}
	}
	return sum
}

func digestOne(m *meta) uint64 {
	return mix(process(m.Incarnation)<<2 ^ uint64(m.State) ^ m.Claim<<48)
}

// mix is the finalizer of splitmix64 (Steele, Lea, Flood, 2014). It makes the sums of different sets differ.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
