// Package stats collects statistics for the metrics, the dashboard and the doctor: the counters of one node, those of
// all members, and the top keys of each limit. The engine and the cluster do the counting.
package stats

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
)

// Collector collects the statistics of a node and its cluster. It is safe for concurrent use.
type Collector struct {
	parts *parts.Parts
}

// New creates the collector of a node, and serves the requests of other members for the node's statistics.
func New(p *parts.Parts) *Collector {
	col := &Collector{parts: p}
	p.Topics.Handle(statsTopic, col.handleStats)
	p.Topics.Handle(topTopic, fanout.Typed(col.handleTop))
	return col
}

// FullStats has all statistics of a node.
type FullStats = hybrid.Stats

// Stats implements [inspect.Node].
func (col *Collector) Stats() inspect.Stats {
	s := col.FullStats()
	return inspect.Stats{Limits: s.Limits, Forward: s.Forward, Memory: s.Memory, Unavailable: s.Unavailable,
		Overflows: s.Overflows}
}

// FullStats returns all statistics of this node.
func (col *Collector) FullStats() FullStats {
	s := col.parts.Engine.Stats()
	s.Members = 1
	r := &col.parts.Reloads
	s.Reloads = hybrid.ReloadStats{Applied: r.Applied.Load(), Rejected: r.Rejected.Load(),
		Failing: r.Failing.Load() > 0, LastApplied: *cmp.Or(r.LastApplied.Load(), &col.parts.Started)}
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
	s.Members = len(v.StatefulNames())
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
