package inspector

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
)

// Stats implements [inspect.Node].
func (n *Inspector) Stats() inspect.Stats {
	h := n.core.Engine.Stats()
	s := inspect.Stats{
		Forward: inspect.ForwardStats{
			Sent: h.Forwarded, Resent: h.Resent, TimedOut: h.TimedOut, Unresponsive: h.Unresponsive, Canceled: h.Canceled,
			InFlight: h.InFlight, Latency: inspect.Histogram(h.ForwardLatency), Late: h.Late,
		},
		Limits: make([]inspect.LimitStats, len(h.Limits)), Members: 1,

		TrackedKeys: h.HotKeys + h.Backlogs, HotKeys: h.HotKeys, OwnedKeys: h.Owned, LocalKeys: h.Local,
		Evictions: h.Evictions, Overflows: h.Memory.Overflowed[hybrid.OverflowDeny],
		Memory: inspect.MemoryStats{
			Keys: h.Memory.Keys, MaxKeys: h.Memory.MaxKeys, Used: h.Memory.Used, Limit: h.Memory.Limit,
			Parts: h.Memory.Parts, Full: h.Memory.Full, OverflowsAllowed: h.Memory.Overflowed[hybrid.OverflowAllow],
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
	s.Redis = n.redisStats()
	s.DifferingLimits = int(n.core.DifferingLimits.Load())
	s.UnknownNames, _ = n.core.Engine.Misses().Read()
	r := &n.core.Reloads
	s.Reloads = inspect.ReloadStats{Applied: r.Applied.Load(), Rejected: r.Rejected.Load(), Failing: r.Failing.Load() > 0,
		LastApplied: *cmp.Or(r.LastApplied.Load(), &n.began)}
	if n.core.State != nil {
		s.StateWrites, s.StateFailures = n.core.State.Counts()
	}
	slices.SortFunc(s.Limits, compareNames)
	if n.core.Cluster != nil {
		n.addClusterStats(&s)
	}
	return s
}

// addClusterStats adds the counters of members and packets.
func (n *Inspector) addClusterStats(s *inspect.Stats) {
	c := n.core.Cluster.Stats()
	v := n.core.Cluster.View()
	s.Members = len(statefulNames(v))
	for _, l := range v.Lost {
		if !l.Left {
			s.MembersFailed++
		}
	}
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
