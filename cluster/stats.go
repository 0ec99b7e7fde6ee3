package cluster

import (
	"sync/atomic"

	"github.com/jatah-io/jatah/cluster/internal/rpc"
)

// Stats is a snapshot of the counters since startup. It is not taken atomically.
type Stats struct {
	rpc.Stats // of our packets, and not memberlist's; the bytes are without encryption overhead

	DropForeign int64 // corrupt, or with a different cluster name or secret

	Rejoins, RejoinErrors int64 // attempts to reach seeds, lost members and servers after startup
	LookupErrors          int64 // of Config.Join and Config.Servers
}

// Tunnels returns the sorted names of the members whose packets use TCP, because UDP fails.
func (c *Cluster) Tunnels() (names []string) {
	s := c.snap.Load()
	for _, m := range s.view.Members {
		if p := s.byName[m.Name]; p != nil && c.gossip != nil && c.gossip.transport.Tunnel(p.wire) != nil {
			names = append(names, m.Name)
		}
	}
	return names
}

// counters has what package rpc does not count.
type counters struct {
	dropMalformed, dropForeign, dropBusy atomic.Int64
	rejoins, rejoinErrors, lookupErrors  atomic.Int64
	unknownSenders                       atomic.Int64 // the push/pulls of unknownSenderLoop
}

// Stats reads the counters.
func (c *Cluster) Stats() Stats {
	n := &c.counters
	s := Stats{Stats: c.rpc.Stats(), DropForeign: n.dropForeign.Load(), Rejoins: n.rejoins.Load(),
		RejoinErrors: n.rejoinErrors.Load(), LookupErrors: n.lookupErrors.Load()}
	s.DropMalformed += n.dropMalformed.Load()
	s.DropBusy += n.dropBusy.Load()
	return s
}
