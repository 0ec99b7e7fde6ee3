package cluster

import "sync/atomic"

// Stats is a snapshot of the counters since startup. It is not taken atomically.
type Stats struct {
	PacketsIn, PacketsOut int64 // ours, not memberlist's; PacketsIn counts streams too
	BytesIn, BytesOut     int64 // of packets and streams, without encryption overhead

	DropUnknown   int64 // from a process that is not a member
	DropStale     int64 // for another process, or a session that has ended
	DropMalformed int64
	DropNewer     int64 // frames of kinds unknown to this version
	DropForeign   int64 // corrupt, or with a different cluster name or secret
	DropBusy      int64 // a queue was full, or all handlers were busy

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
	n, r := &c.counters, c.rpc.Stats()
	return Stats{
		PacketsIn:     r.PacketsIn,
		PacketsOut:    r.PacketsOut,
		BytesIn:       r.BytesIn,
		BytesOut:      r.BytesOut,
		DropUnknown:   r.DropUnknown,
		DropStale:     r.DropStale,
		DropMalformed: r.DropMalformed + n.dropMalformed.Load(),
		DropForeign:   n.dropForeign.Load(),
		DropBusy:      r.DropBusy + n.dropBusy.Load(),
		DropNewer:     r.DropNewer,
		Rejoins:       n.rejoins.Load(),
		RejoinErrors:  n.rejoinErrors.Load(),
		LookupErrors:  n.lookupErrors.Load(),
	}
}
