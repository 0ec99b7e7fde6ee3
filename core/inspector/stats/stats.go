// Package stats collects statistics for the metrics, the dashboard and the doctor: the counters of one node, those of
// all members, and the top keys of each limit. The engine and the cluster do the counting.
package stats

import (
	"cmp"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/inspector/members"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
)

// Collector collects the statistics of a node and its cluster. It is safe for concurrent use.
type Collector struct {
	parts *parts.Node
}

// New creates the collector of a node, and serves the requests of other members for the node's statistics.
func New(c *parts.Node) *Collector {
	col := &Collector{parts: c}
	c.Topics.Handle(statsTopic, col.handleStats)
	c.Topics.Handle(topTopic, col.handleTop)
	return col
}

// FullStats is a snapshot of all statistics of a node, for the metrics, the doctor and the dashboard.
// Fields marked as gauges go up and down; all others are counters.
type FullStats struct {
	// Members exchange this struct, so add new fields at its end: see package wire.

	Limits  []inspect.LimitStats // sorted by name
	Forward inspect.ForwardStats
	Reloads ReloadStats `msgpack:"-"`

	Members, MembersFailed int // gauges of stateful members

	TrackedKeys int // gauge: keys that are hot at this node, or for which it has a backlog
	HotKeys     int // gauge: the hot ones among them
	OwnedKeys   int // gauge: keys that this node owns for the cluster
	LocalKeys   int // gauge: keys of a standalone node, and of limits in split mode

	Memory       inspect.MemoryStats `msgpack:"-"`
	Evictions    uint64              // keys evicted after they refilled
	Overflows    uint64              // requests denied because memory was full
	Debt         uint64              // tokens that this node, as owner, charged after they were spent
	Pauses       uint64              // process pauses that this node detected
	Panics       uint64              // recovered panics; the log has their stacks
	LeaseLapses  uint64              // times that this node's lease expired
	Unavailable  uint64              // requests that failed with jatah.ErrUnavailable
	HandoffsIn   uint64              // partitions received
	HandoffsOut  uint64              // partitions sent
	HandoffsLost uint64              // partitions whose handoff is a minute overdue

	PacketsIn, PacketsOut uint64
	BytesIn, BytesOut     uint64
	Dropped               map[string]uint64 `msgpack:"-"` // dropped packets, by reason
	StateWrites           uint64            // successful writes of the file in Config.StateDir
	StateFailures         uint64            // failed writes
	Tick                  time.Duration     // gauge: the duration of the last sync
	Ticks                 inspect.Histogram `msgpack:"-"` // the durations of all syncs
	Rejoins, RejoinErrors uint64            // attempts to reach seeds, servers and failed members, and those that failed
	LookupErrors          uint64            // failed DNS lookups of names in Config.Join
	UnknownNames          map[string]uint64 `msgpack:"-"` // the middleware's uses of an unknown "limit" or "plan"
	Suspensions           uint64            // times that this node, as owner, suspended allowances

	OverflowsAllowed uint64 `msgpack:"-"` // requests allowed although their key did not fit

	Tunnels []string `msgpack:"-"` // the members whose packets use TCP, because UDP fails
}

// ReloadStats counts the reloads of the node's files. Reading them at the start is not a reload.
type ReloadStats struct {
	Applied, Rejected uint64
	Failing           bool      // a file is rejected, and its previous content stays in force
	LastApplied       time.Time // the node's start, until a reload is applied
}

// Stats implements [inspect.Node].
func (col *Collector) Stats() inspect.Stats {
	s := col.FullStats()
	return inspect.Stats{Limits: s.Limits, Forward: s.Forward, Memory: s.Memory, Unavailable: s.Unavailable,
		Overflows: s.Overflows}
}

// FullStats returns all statistics of this node.
func (col *Collector) FullStats() FullStats {
	h := col.parts.Engine.Stats()
	s := FullStats{
		Forward: inspect.ForwardStats{
			Sent: h.Forwarded, Resent: h.Resent, TimedOut: h.TimedOut, Unresponsive: h.Unresponsive, Canceled: h.Canceled,
			InFlight: h.InFlight, Latency: inspect.Histogram(h.ForwardLatency), Late: h.Late,
		},
		Limits: make([]inspect.LimitStats, len(h.Limits)), Members: 1,

		TrackedKeys: h.HotKeys + h.Backlogs, HotKeys: h.HotKeys, OwnedKeys: h.Owned, LocalKeys: h.Local,
		Evictions: h.Evictions, Overflows: h.Memory.Overflowed[hybrid.OverflowDeny],
		OverflowsAllowed: h.Memory.Overflowed[hybrid.OverflowAllow],
		Memory: inspect.MemoryStats{
			Keys: h.Memory.Keys, MaxKeys: h.Memory.MaxKeys, Used: h.Memory.Used, Limit: h.Memory.Limit,
			Parts: h.Memory.Parts, Full: h.Memory.Full, Flooded: h.Memory.Flooded,
		},

		Debt: h.Charged, Pauses: h.Pauses, Panics: h.Panics, LeaseLapses: h.LeaseLapses, Unavailable: h.Unavailable,
		HandoffsIn: h.HandoffsIn, HandoffsOut: h.HandoffsOut, HandoffsLost: h.HandoffsLost,
		Suspensions: h.Suspensions,

		Dropped: map[string]uint64{"malformed": h.Malformed, "stale": h.Stale, "unsent": h.Unsent},
		Tick:    h.Tick, Ticks: inspect.Histogram(h.Ticks),
	}
	for i, l := range h.Limits {
		s.Limits[i] = inspect.LimitStats(l)
	}
	s.UnknownNames, _ = col.parts.Engine.Misses().Read()
	r := &col.parts.Reloads
	s.Reloads = ReloadStats{Applied: r.Applied.Load(), Rejected: r.Rejected.Load(), Failing: r.Failing.Load() > 0,
		LastApplied: *cmp.Or(r.LastApplied.Load(), &col.parts.Started)}
	if col.parts.State != nil {
		s.StateWrites, s.StateFailures = col.parts.State.Counts()
	}
	slices.SortFunc(s.Limits, compareNames)
	if col.parts.Cluster != nil {
		col.addClusterStats(&s)
	}
	return s
}

// addClusterStats adds the counters of members and packets.
func (col *Collector) addClusterStats(s *FullStats) {
	c := col.parts.Cluster.Stats()
	v := col.parts.Cluster.View()
	s.Members = len(members.StatefulNames(v))
	for _, l := range v.Lost {
		if !l.Left {
			s.MembersFailed++
		}
	}
	s.Tunnels = col.parts.Cluster.Tunnels()
	s.PacketsIn = uint64(c.PacketsIn)
	s.PacketsOut = uint64(c.PacketsOut)
	s.BytesIn = uint64(c.BytesIn)
	s.BytesOut = uint64(c.BytesOut)
	s.Rejoins = uint64(c.Rejoins)
	s.RejoinErrors = uint64(c.RejoinErrors)
	s.LookupErrors = uint64(c.LookupErrors)
	s.Dropped["unknown"] = uint64(c.DropUnknown)
	s.Dropped["stale"] += uint64(c.DropStale)
	s.Dropped["malformed"] += uint64(c.DropMalformed)
	s.Dropped["foreign"] = uint64(c.DropForeign)
	s.Dropped["busy"] = uint64(c.DropBusy)
	s.Dropped["newer"] = uint64(c.DropNewer)
}
