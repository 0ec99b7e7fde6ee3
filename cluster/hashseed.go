package cluster

import (
	"cmp"
	"fmt"
	"time"
)

// The hash seed maps keys to partitions and partitions to owners, so all members need the same seed. A secret seed
// keeps attackers from aiming keys at one owner. A joining process takes the seed of the cluster that it finds. If it
// finds no cluster, it derives a seed from its first secret. So the seed lives as long as the cluster, even when the
// secrets change.
//
// Processes that start apart get the same seed if their first secrets are equal. Otherwise two clusters with different
// seeds can meet. The members of one cluster then stop, so they can be restarted and join the other. A process that has
// always been alone yields first, so one wrong clock cannot stop a whole cluster. Otherwise the younger seed yields.
// Wrong clocks may pick the wrong side, but all nodes pick the same side, and that is enough.

// seedDiffers reports that two processes cannot share a view: their seeds differ, or one has no seed yet.
func (m *meta) seedDiffers(o *meta) bool {
	return m.Seed != o.Seed || m.SeedPending || o.SeedPending
}

// yields reports whether this side must stop when two clusters with different seeds meet.
func (m *meta) yields(o *meta) bool {
	if m.AlwaysAlone != o.AlwaysAlone {
		return m.AlwaysAlone
	}
	return cmp.Or(cmp.Compare(m.SeedCreated, o.SeedCreated), cmp.Compare(m.Seed, o.Seed)) > 0
}

// decideSeed takes the seed of the processes that this one has met, or makes a new seed.
func (c *Cluster) decideSeed() {
	c.mu.Lock()
	seeking := c.meta.SeedPending
	c.mu.Unlock()
	if !seeking {
		return
	}
	made := hashSeed(c.cfg.Secrets[0], c.cfg.ClusterName)
	c.setMeta(func(m *meta) {
		m.SeedPending = false
		if found := c.prevailingSeed(); found != nil {
			m.Seed = found.Seed
			m.SeedCreated = found.SeedCreated
		} else {
			m.Seed = made
			m.SeedCreated = uint64(max(1, time.Now().UnixMilli()))
			m.AlwaysAlone = true
		}
		c.cfg.Ring.Seed = m.Seed
	})
}

// prevailingSeed returns the metadata of the peer to whose seed all others yield, or nil. Called with mu held.
func (c *Cluster) prevailingSeed() (found *meta) {
	for _, p := range c.peers {
		if p.left || p.meta.SeedPending {
			continue
		}
		if found == nil || found.yields(&p.meta) {
			found = &p.meta
		}
	}
	return found
}

// HashSeedError means that the node has stopped because it met an older cluster with another hash seed. Start the node
// again with Addr in Config.Join to join that cluster. The error matches ErrMismatch.
type HashSeedError struct {
	Node, Addr string // a member of the older cluster
}

// Error names the older cluster and says how to join it.
func (e *HashSeedError) Error() string {
	return fmt.Sprintf("%v: this node started separately from the older cluster of %q at %s, "+
		"so the hash seeds differ; add that address to the seeds and restart this node",
		ErrMismatch, e.Node, e.Addr)
}

// Unwrap returns ErrMismatch.
func (e *HashSeedError) Unwrap() error { return ErrMismatch }

// checkSeed returns an error for a process with another seed. If this node must yield, it stops, but only after the
// other process has answered: the metadata may be old or replayed. The error does not show the seeds, because it goes
// into the log. Called with mu held.
func (c *Cluster) checkSeed(name, addr string, theirs *meta) error {
	ours := &c.meta
	theirsUndecided := theirs.SeedPending && theirs.State == joining
	switch {
	case ours.SeedPending, theirsUndecided, theirs.Seed == ours.Seed:
		return nil
	case !c.cfg.SecretSeed || !ours.yields(theirs):
		return fmt.Errorf("%w: hash seed differs, because the two clusters started separately",
			ErrMismatch)
	}
	err := &HashSeedError{Node: name, Addr: addr}
	// A process that is joining or leaving may be gone before this node could join it.
	bothMembers := theirs.State == active && c.ready.Load()
	if bothMembers && c.yielding.CompareAndSwap(false, true) {
		wire := wireName(name, process(theirs.Incarnation))
		c.spawn(func() {
			if c.ping(wire, addr) {
				c.fail(err)
			} else {
				c.yielding.Store(false)
			}
		})
	}
	return err
}

// markMet records that this process has met another member. Called with mu held.
func (c *Cluster) markMet() {
	if c.meta.AlwaysAlone {
		c.spawn(func() { c.setMeta(func(m *meta) { m.AlwaysAlone = false }) })
	}
}

// adoptSeedAge adopts an earlier creation time of the same seed from another process.
// All holders of a seed so agree on its age, and they yield together or not at all. Called with mu held.
func (c *Cluster) adoptSeedAge(theirs *meta) {
	born := theirs.SeedCreated
	if !c.cfg.SecretSeed || theirs.seedDiffers(&c.meta) || born >= c.meta.SeedCreated {
		return
	}
	c.spawn(func() { c.setMeta(func(m *meta) { m.SeedCreated = min(m.SeedCreated, born) }) })
}
