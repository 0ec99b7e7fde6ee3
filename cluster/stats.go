package cluster

import "sync/atomic"

// Stats is a snapshot of the counters since startup. It is not taken atomically.
type Stats struct {
	PacketsIn, PacketsOut int64 // ours, not memberlist's; PacketsIn counts streams too
	BytesIn, BytesOut     int64 // of packets and streams, without encryption overhead

	DropUnknown   int64 // from a process that is not a member
	DropStale     int64 // for another process
	DropMalformed int64
	DropNewer     int64 // frames of kinds unknown to this version
	DropForeign   int64 // corrupt, or with a different cluster name or secret
	DropBusy      int64 // a queue was full, or all handlers were busy

	Rejoins, RejoinErrors int64 // attempts to reach seeds and lost members after startup
	LookupErrors          int64 // of Config.Join

	// No metric reports these. They show the tests of this package which path a message took.
	streamsOut     int64
	sendErrors     int64 // writes or streams that failed
	calls, resends int64 // requests of all kinds, and their retransmissions
	duplicates     int64 // duplicate requests, which were not executed again
	unknownSenders int64 // push/pulls triggered by a packet from an unknown or supposedly dead process
}

type counters struct {
	packetsIn, packetsOut, streamsOut, bytesIn, bytesOut, sendErrors        atomic.Int64
	dropUnknown, dropStale, dropMalformed, dropForeign, dropBusy, dropNewer atomic.Int64
	calls, resends, duplicates                                              atomic.Int64
	rejoins, rejoinErrors, unknownSenders, lookupErrors                     atomic.Int64
}

// Stats reads the counters.
func (c *Cluster) Stats() Stats {
	n := &c.counters
	return Stats{
		PacketsIn:      n.packetsIn.Load(),
		PacketsOut:     n.packetsOut.Load(),
		streamsOut:     n.streamsOut.Load(),
		BytesIn:        n.bytesIn.Load(),
		BytesOut:       n.bytesOut.Load(),
		sendErrors:     n.sendErrors.Load(),
		DropUnknown:    n.dropUnknown.Load(),
		DropStale:      n.dropStale.Load(),
		DropMalformed:  n.dropMalformed.Load(),
		DropForeign:    n.dropForeign.Load(),
		DropBusy:       n.dropBusy.Load(),
		DropNewer:      n.dropNewer.Load(),
		calls:          n.calls.Load(),
		resends:        n.resends.Load(),
		duplicates:     n.duplicates.Load(),
		Rejoins:        n.rejoins.Load(),
		RejoinErrors:   n.rejoinErrors.Load(),
		unknownSenders: n.unknownSenders.Load(),
		LookupErrors:   n.lookupErrors.Load(),
	}
}
