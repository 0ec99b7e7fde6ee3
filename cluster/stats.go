package cluster

import "sync/atomic"

// Stats is a snapshot of gauges and of counters since startup. It is not taken atomically.
type Stats struct {
	Members, Lost int // in the view now, this node included

	PacketsIn, PacketsOut int64 // ours, not memberlist's; PacketsIn counts streams too
	StreamsOut            int64
	BytesIn, BytesOut     int64 // of packets and streams, without encryption overhead
	SendErrors            int64 // writes or streams that failed

	DropUnknown   int64 // from a process that is not a member
	DropStale     int64 // for another process
	DropMalformed int64
	DropNewer     int64 // frames of kinds unknown to this version
	DropForeign   int64 // corrupt, or with a different cluster name or secret
	DropBusy      int64 // a queue was full, or all handlers were busy

	Calls, Resends, Timeouts int64 // requests of all kinds; retransmitted; timed out
	Duplicates               int64 // duplicate requests, which were not executed again

	Rejoins, RejoinErrors int64 // attempts to reach seeds and lost members after startup
	UnknownSenders        int64 // push/pulls triggered by a packet from an unknown or supposedly dead process
	LookupErrors          int64 // of Config.Join
}

type counters struct {
	packetsIn, packetsOut, streamsOut, bytesIn, bytesOut, sendErrors        atomic.Int64
	dropUnknown, dropStale, dropMalformed, dropForeign, dropBusy, dropNewer atomic.Int64
	calls, resends, timeouts, duplicates                                    atomic.Int64
	rejoins, rejoinErrors, unknownSenders, lookupErrors                     atomic.Int64
}

// Stats reads the counters.
func (c *Cluster) Stats() Stats {
	v := c.View()
	n := &c.counters
	return Stats{
		Members: len(v.Members), Lost: len(v.Lost),
		PacketsIn:      n.packetsIn.Load(),
		PacketsOut:     n.packetsOut.Load(),
		StreamsOut:     n.streamsOut.Load(),
		BytesIn:        n.bytesIn.Load(),
		BytesOut:       n.bytesOut.Load(),
		SendErrors:     n.sendErrors.Load(),
		DropUnknown:    n.dropUnknown.Load(),
		DropStale:      n.dropStale.Load(),
		DropMalformed:  n.dropMalformed.Load(),
		DropForeign:    n.dropForeign.Load(),
		DropBusy:       n.dropBusy.Load(),
		DropNewer:      n.dropNewer.Load(),
		Calls:          n.calls.Load(),
		Resends:        n.resends.Load(),
		Timeouts:       n.timeouts.Load(),
		Duplicates:     n.duplicates.Load(),
		Rejoins:        n.rejoins.Load(),
		RejoinErrors:   n.rejoinErrors.Load(),
		UnknownSenders: n.unknownSenders.Load(),
		LookupErrors:   n.lookupErrors.Load(),
	}
}
