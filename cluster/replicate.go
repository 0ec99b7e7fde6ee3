package cluster

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/register"
)

// A write to the register is pushed to every member immediately. To repair missed writes, each node also pulls from new
// members, and from a random one every second.

const (
	// pullInterval is the time between two pulls from random members, plus up to 50% jitter.
	pullInterval = time.Second
	// pullFanout is how many new members are pulled from at once, since some of them may be dead.
	pullFanout = 3
)

// Announce pushes the register's entries for names to all members. Call it after a write. It returns once every node
// that is still a member has them. After an error, the remaining members get them with their next pull.
func (c *Cluster) Announce(ctx context.Context, names ...string) error {
	var pushes []control
	for _, records := range c.cfg.Register.Pushes(names) {
		pushes = append(pushes, control{Op: opPush, Data: records})
	}
	if err := c.sendControlAll(ctx, c.others(), pushes...); err != nil {
		return fmt.Errorf("jatah: not all members have received the change yet: %w", err)
	}
	return nil
}

// others lists the other members in random order.
func (c *Cluster) others() []*peer {
	all := slices.Collect(maps.Values(c.snap.Load().byName))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// catchUp fetches the register before a joining node serves its first request. It completes a pull from the first
// member that responds within pullInterval.
func (c *Cluster) catchUp(ctx context.Context) {
	from := c.others()
	// Prefer stateful members, which are less likely to have just been killed.
	stateful := 0
	for i, p := range from {
		if !p.stateless {
			from[i], from[stateful] = from[stateful], p
			stateful++
		}
	}
	if len(from) == 0 {
		return
	}
	type resp struct {
		from *peer
		diff register.Diff
	}
	responses := make(chan resp, pullFanout)
	pullCtx, cancel := context.WithTimeout(ctx, pullInterval)
	defer cancel()
	for _, p := range from[:min(pullFanout, len(from))] {
		c.spawn(func() {
			if diff, err := c.cfg.Register.Compare(pullCtx, remoteRegister{c, p}); err == nil {
				responses <- resp{p, diff}
			}
		})
	}
	select {
	case first := <-responses:
		c.logRejected(first.from, c.cfg.Register.Fetch(ctx, first.diff))
	case <-pullCtx.Done():
	}
}

func (c *Cluster) pullLoop() {
	met := c.snap.Load().byName
	c.pull(c.others(), pullFanout) // catchUp completed a pull from only one of them
	tick := time.NewTicker(pullInterval + rand.N(pullInterval/2))
	defer tick.Stop()
	for {
		select {
		case <-c.newView:
			all := c.snap.Load().byName
			var fresh []*peer
			for name, p := range all { // The order of a map is random enough.
				bothStateless := c.cfg.Stateless && p.stateless // or hundreds would pull from each one that joins
				if met[name] != p && !bothStateless {
					fresh = append(fresh, p)
				}
			}
			c.pull(fresh, pullFanout)
			met = all
		case <-tick.C:
			c.pull(c.others(), 1)
		case <-c.ctx.Done():
			return
		}
	}
}

// pull pulls from the first n of the given members, in the background.
func (c *Cluster) pull(from []*peer, n int) {
	for _, p := range from[:min(n, len(from))] {
		c.spawn(func() {
			if diff, err := c.cfg.Register.Compare(c.ctx, remoteRegister{c, p}); err == nil {
				c.logRejected(p, c.cfg.Register.Fetch(c.ctx, diff))
			}
		})
	}
}

// remoteRegister is the register of a peer.
type remoteRegister struct {
	c *Cluster
	p *peer
}

func (r remoteRegister) Sums(ctx context.Context, request []byte) ([]byte, error) {
	return r.c.sendControl(ctx, r.p, control{Op: opPull, Data: request})
}

func (r remoteRegister) Page(ctx context.Context, request []byte) ([]byte, error) {
	return r.c.sendControl(ctx, r.p, control{Op: opFetch, Data: request})
}

// logRejected reports that the register has rejected records of a peer, unless err is nil.
func (c *Cluster) logRejected(from *peer, err error) {
	if err == nil {
		return
	}
	c.counters.dropMalformed.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.warn("register "+from.name, "cluster: entries of the register were rejected", "from", from.name, "error", err)
}
