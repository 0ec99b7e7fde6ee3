package cluster

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/wire"
)

// A write to the register is pushed to every member at once. A node that has missed it pulls: it sends the sums of its
// shards, and gets the records of those that differ. It pulls from new members, and from a random one every second.

const (
	// pullEvery is the least time between two pulls from random members. Jitter adds up to half of it.
	pullEvery = time.Second
	// pullTimeout bounds one pull.
	pullTimeout = 10 * time.Second
	// pullsAtOnce is how many of several new members are asked. Some of them may be dead.
	pullsAtOnce = 3
)

// Announce tells all members the register's entry of a name. Call it after Put and Delete. It returns when all that
// are still members have the entry. After an error, such as that of ctx, the rest get it with one of their next pulls.
func (c *Cluster) Announce(ctx context.Context, name string) error {
	w := c.cfg.Register.record(name)
	if w == nil {
		return nil
	}
	if err := c.sendControlAll(ctx, c.others(), control{Op: opPush, Data: wire.Marshal([]*record{w})}); err != nil {
		return fmt.Errorf("jatah: not all members have received %q yet: %w", name, err)
	}
	return nil
}

// others lists the other members in random order.
func (c *Cluster) others() []*peer {
	all := slices.Collect(maps.Values(c.snap.Load().byName))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// catchUp gets the register before a newcomer's first request, unless that takes longer than pullEvery.
// Then it starts pullLoop.
func (c *Cluster) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pullEvery)
	defer cancel()
	met := c.others()
	c.pull(met, pullsAtOnce, cancel) // The first answer ends the wait.
	if len(met) > 0 {
		<-ctx.Done()
	}
	c.spawn(func() { c.pullLoop(met) })
}

func (c *Cluster) pullLoop(met []*peer) {
	tick := time.NewTicker(pullEvery + rand.N(pullEvery/2))
	defer tick.Stop()
	for {
		select {
		case <-c.newView:
			all := c.others()
			fresh := slices.DeleteFunc(slices.Clone(all), func(p *peer) bool { return slices.Contains(met, p) })
			c.pull(fresh, pullsAtOnce, func() {})
			met = all
		case <-tick.C:
			c.pull(c.others(), 1, func() {})
		case <-c.ctx.Done():
			return
		}
	}
}

// pull asks the first n of some members, in the background. It calls merged after each answer.
func (c *Cluster) pull(from []*peer, n int, merged func()) {
	question := control{Op: opPull, Data: wire.Marshal(c.cfg.Register.digest())}
	for _, p := range from[:min(n, len(from))] {
		c.spawn(func() {
			ctx, cancel := context.WithTimeout(c.ctx, pullTimeout)
			defer cancel()
			if records, err := c.sendControl(ctx, p, question); err == nil {
				c.takeRecords(p, records)
				merged()
			}
		})
	}
}

func (c *Cluster) answerPull(question []byte) ([]byte, error) {
	var sums []uint64
	if err := wire.Unmarshal(question, &sums); err != nil {
		return nil, err
	}
	return wire.Marshal(c.cfg.Register.differing(sums)), nil
}

// takeRecords returns when the records are in use, even if another goroutine has brought them a moment earlier.
func (c *Cluster) takeRecords(from *peer, records []byte) {
	c.merging.lock()
	defer c.merging.unlock()
	r := c.cfg.Register
	names, err := r.merge(records)
	if err != nil {
		c.counters.dropMalformed.Add(1)
		c.mu.Lock()
		c.warn("register "+from.name, "cluster: entries of the register were rejected", "from", from.name, "error", err)
		c.mu.Unlock()
	}
	if len(names) > 0 && r.changed != nil {
		r.changed(names)
	}
}
