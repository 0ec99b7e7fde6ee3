package inspect

import (
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Stats is a snapshot of a node's counters. Gauges go up and down. All other numbers only grow.
type Stats struct {
	Limits  []LimitStats // sorted by name
	Forward ForwardStats
	Redis   RedisStats

	Members, MembersFailed int // gauges

	TrackedKeys int // gauge: keys that are busy at this node, or for which it owes something
	HotKeys     int // gauge: of these, the busy ones
	OwnedKeys   int // gauge: records of keys that this node owns in a cluster
	LocalKeys   int // gauge: records of a node alone, and of mode split

	Evictions, Overflows uint64 // keys forgotten; requests refused because the table was full
	Memory               MemoryStats
	Debt                 uint64 // tokens that this node, as owner, counted after they were spent
	Pauses               uint64 // times that this node noticed it had been paused
	Panics               uint64 // panics that this node has survived; the log has their stacks
	LeaseLapses          uint64 // times that this node's lease ran out
	Unavailable          uint64 // requests that ended with ErrUndecided
	HandoffsIn           uint64
	HandoffsOut          uint64
	HandoffsLost         uint64

	PacketsIn, PacketsOut uint64
	BytesIn, BytesOut     uint64
	StateWrites           uint64            // writes of the file in Config.StateDir
	StateFailures         uint64            // attempts to write it that failed
	Dropped               map[string]uint64 // packets dropped, by reason
	Tick                  time.Duration     // gauge: the duration of the last sync
	Ticks                 Histogram         // the durations of all syncs
	Rejoins, RejoinErrors uint64            // attempts to reach seeds and lost members, and the failed ones
	LookupErrors          uint64            // names in Config.Join that could not be looked up
}

// MemoryStats describes the memory of this node's keys. A bound of 0 means none. Parts has the bytes by purpose.
// Overflowed counts the requests that found no room, for the policies deny and allow. Full says that a key
// found no room in the last seconds.
type MemoryStats = hybrid.Memory

// LimitStats counts the decisions of one limit.
type LimitStats struct {
	Name      string
	Mode      spec.Mode
	Decisions []DecisionCount // every combination that occurred
	DryRun    uint64          // denials that dry run turned into admissions
	NearLimit uint64          // allowed requests that left less than a fifth of the burst
	Waited    uint64          // of Decisions, those that waited for another node
	Keys      int             // gauge: records that this node owns
	Merged    uint64          // times that a full sliding log merged entries: see Limit.MaxLog
	Permits   int             // gauge: held permits that this node has given
}

// DecisionCount is a number of decisions of one kind.
type DecisionCount struct {
	Allowed bool
	Source  hybrid.Source
	Count   uint64
}

// AskStats counts the requests that waited for an owner.
type ForwardStats struct {
	Sent, Resent, TimedOut uint64 // requests; times that one was asked again; requests given up
	Unresponsive           uint64 // requests that did not ask, because the owner was silent
	Canceled               uint64 // requests whose context ended before the owner answered
	InFlight               int    // gauge
	Latency                Histogram
}

// Histogram is a distribution of durations. Counts[i] counts those up to Bounds[i], and the last entry counts the
// longer ones. The counts are not cumulative. [hybrid.Histogram] has all fields.
type Histogram = hybrid.Histogram

// Stats returns the counters.
func (n *Node) Stats() Stats {
	h := n.parts.Engine.Stats()
	s := Stats{
		Forward: ForwardStats{
			Sent: h.Forwarded, Resent: h.Resent, TimedOut: h.TimedOut, Unresponsive: h.Unresponsive, Canceled: h.Canceled,
			InFlight: h.InFlight, Latency: h.ForwardLatency,
		},
		Members: 1,

		TrackedKeys: h.HotKeys + h.Debts, HotKeys: h.HotKeys, OwnedKeys: h.Owned, LocalKeys: h.Local,
		Evictions: h.Evictions, Overflows: h.Memory.Overflowed[hybrid.OverflowDeny], Memory: h.Memory,

		Debt: h.Charged, Pauses: h.Pauses, Panics: h.Panics, LeaseLapses: h.LeaseLapses, Unavailable: h.Unavailable,
		HandoffsIn: h.HandoffsIn, HandoffsOut: h.HandoffsOut, HandoffsLost: h.HandoffsLost,

		Dropped: map[string]uint64{"malformed": h.Malformed, "stale": h.Stale, "unsent": h.Unsent},
		Tick:    h.Tick, Ticks: h.Ticks,
	}
	for _, l := range h.Limits {
		x := LimitStats{Name: l.Name, Mode: l.Mode, DryRun: l.DryRun, NearLimit: l.NearLimit, Waited: l.Waited, Keys: l.Keys,
			Merged: l.Merged, Permits: l.Permits}
		for src := range hybrid.Sources {
			x.addDecisions(true, hybrid.Source(src), l.Allowed[src])
			x.addDecisions(false, hybrid.Source(src), l.Denied[src])
		}
		s.Limits = append(s.Limits, x)
	}
	s.Redis = n.redisStats()
	if n.parts.State != nil {
		s.StateWrites, s.StateFailures = n.parts.State.Counts()
	}
	slices.SortFunc(s.Limits, func(a, b LimitStats) int { return strings.Compare(a.Name, b.Name) })
	if n.parts.Cluster != nil {
		n.addClusterStats(&s)
	}
	return s
}

// addDecisions lists the decisions of one kind, if there were any.
func (l *LimitStats) addDecisions(allowed bool, source hybrid.Source, count uint64) {
	if count > 0 {
		l.Decisions = append(l.Decisions, DecisionCount{Allowed: allowed, Source: source, Count: count})
	}
}

// addClusterStats adds the counters of members and packets.
func (n *Node) addClusterStats(s *Stats) {
	c := n.parts.Cluster.Stats()
	s.Members = c.Members
	for _, l := range n.parts.Cluster.View().Lost {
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
