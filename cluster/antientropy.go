package cluster

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

// antiEntropyInterval is how often a node compares its view with a random member's, plus up to 50% jitter.
const antiEntropyInterval = 3 * time.Second

// digestOverhead is the size of an opDigest message without its padding.
var digestOverhead = len(wire.Marshal(&control{Op: opDigest, Data: make([]byte, 256)})) - 256

// antiEntropyLoop repairs differences that gossip has missed, until the node leaves.
func (c *Cluster) antiEntropyLoop() {
	for c.sleep(antiEntropyInterval + rand.N(antiEntropyInterval/2)) {
		c.mu.Lock()
		gone := c.meta.State == leaving
		c.mu.Unlock()
		if gone {
			return
		}
		c.compareDigests()
		c.refreshView() // expires members that left long ago
	}
}

// compareDigests fetches a random peer's digest of live processes, and runs a push/pull if it differs from ours. Gossip
// occasionally misses a node; this detects it within seconds at the cost of two packets. The request is padded, so
// that it also detects a path MTU below the packet size.
func (c *Cluster) compareDigests() {
	all := c.livePeers()
	if len(all) == 0 {
		return
	}
	p := all[rand.IntN(len(all))]
	ctx, cancel := context.WithTimeout(c.ctx, controlTimeout)
	defer cancel()
	resp, err := c.sendControl(ctx, p, control{Op: opDigest, Data: make([]byte, c.MaxMessage()-digestOverhead)})
	var theirs digestResponse
	if err == nil {
		err = wire.Unmarshal(resp, &theirs)
	}
	switch {
	case c.ctx.Err() != nil:
	case err != nil:
		c.retryOverTCP(p)
	case theirs.Digest != c.digest():
		_ = c.pushPull(p.addr())
	}
}

// digest returns an order-independent hash of the live processes and the metadata that affects views.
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

// mix is the finalizer of splitmix64 (Steele, Lea, Flood, 2014). It makes collisions between sums unlikely.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
