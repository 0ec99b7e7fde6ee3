package cluster

import (
	"cmp"
	"fmt"
	"time"
)

// The hash seed maps keys to partitions and partitions to owners, so all members need the same one. Keeping it secret
// prevents attackers from aiming keys at one owner. A joining process adopts the seed of the cluster that it finds, or
// derives one from its first secret if it finds none. The seed thus lives as long as the cluster, even across secret
// rotations.
//
// Processes that start separately derive the same seed if their first secrets are equal. Otherwise two clusters with
// different seeds can meet, and the members of one shut down so that they can restart and join the other. A process
// that has always been alone yields first, so that one bad clock cannot stop a whole cluster. Otherwise the younger
// seed yields. Clock skew may pick the wrong side, but it is enough that all nodes pick the same one.

// seedDiffers reports whether two processes cannot share a view, because their seeds differ or one has none yet.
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

// decideSeed adopts the hash seed of the known peers, or derives a new one.
func (g *gossip) decideSeed() {
	g.mu.Lock()
	pending := g.meta.SeedPending
	g.mu.Unlock()
	if !pending {
		return
	}
	derived := hashSeed(g.cfg.Secrets[0], g.cfg.ClusterName)
	g.setMeta(func(m *meta) {
		m.SeedPending = false
		if found := g.prevailingSeed(); found != nil {
			m.Seed = found.Seed
			m.SeedCreated = found.SeedCreated
		} else {
			m.Seed = derived
			m.SeedCreated = uint64(max(1, time.Now().UnixMilli()))
			m.AlwaysAlone = true
		}
		g.cfg.Ring.Seed = m.Seed
	})
}

// prevailingSeed returns the metadata of the peer to whose seed all others yield, or nil. Called with mu held.
func (g *gossip) prevailingSeed() (found *meta) {
	for _, p := range g.peers {
		if p.left || p.meta.SeedPending {
			continue
		}
		if found == nil || found.yields(&p.meta) {
			found = &p.meta
		}
	}
	return found
}

// HashSeedError means that the node has shut down because it found an older cluster with a different hash seed. Restart
// the node with Addr in Config.Join to join that cluster. The error matches ErrConfig.
type HashSeedError struct {
	Node, Addr string // a member of the older cluster
}

// Error names the older cluster and says how to join it.
func (e *HashSeedError) Error() string {
	return fmt.Sprintf("%v: this node started separately from the older cluster of %q at %s, "+
		"so the hash seeds differ; add that address to the seeds and restart this node",
		errMismatch, e.Node, e.Addr)
}

// Unwrap returns an error that matches ErrConfig.
func (e *HashSeedError) Unwrap() error { return errMismatch }

// checkSeed returns an error if a process has a different seed. If this node must yield, it shuts down, but only after
// the other process has responded to a ping, because the metadata may be stale or replayed. The error is logged, so it
// omits the seeds. Called with mu held.
func (g *gossip) checkSeed(name, addr string, theirs *meta) error {
	ours := &g.meta
	theirsPending := theirs.SeedPending && theirs.State == joining
	switch {
	case ours.SeedPending, theirsPending, theirs.Seed == ours.Seed:
		return nil
	case !g.cfg.SecretSeed || !ours.yields(theirs):
		return fmt.Errorf("%w: hash seed differs, because the two clusters started separately",
			errMismatch)
	}
	err := &HashSeedError{Node: name, Addr: addr}
	// A process that is joining or leaving may be gone before this node could join it.
	bothMembers := theirs.State == active && g.ready.Load()
	if bothMembers && g.yielding.CompareAndSwap(false, true) {
		wire := wireName(name, process(theirs.Incarnation))
		g.spawn(func() {
			if g.ping(wire, addr) {
				g.fail(err)
			} else {
				g.yielding.Store(false)
			}
		})
	}
	return err
}

// clearAlwaysAlone records that this process has seen another member. Called with mu held.
func (g *gossip) clearAlwaysAlone() {
	if g.meta.AlwaysAlone {
		g.spawn(func() { g.setMeta(func(m *meta) { m.AlwaysAlone = false }) })
	}
}

// adoptSeedAge adopts another process's earlier creation time for the same seed. All holders of a seed thereby agree on
// its age, and yield together or not at all. Called with mu held.
func (g *gossip) adoptSeedAge(theirs *meta) {
	created := theirs.SeedCreated
	if !g.cfg.SecretSeed || theirs.seedDiffers(&g.meta) || created >= g.meta.SeedCreated {
		return
	}
	g.spawn(func() { g.setMeta(func(m *meta) { m.SeedCreated = min(m.SeedCreated, created) }) })
}
