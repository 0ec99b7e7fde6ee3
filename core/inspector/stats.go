package inspector

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// FullStats has all statistics of a node.
type FullStats = hybrid.Stats

// Stats implements [inspect.Node].
func (in *Inspector) Stats() inspect.Stats {
	s := in.FullStats()
	return inspect.Stats{Limits: s.Limits, Forward: s.Forward, Memory: s.Memory, Unavailable: s.Unavailable,
		Overflows: s.Overflows}
}

// FullStats returns all statistics of this node.
func (in *Inspector) FullStats() FullStats {
	s := in.parts.Engine.Stats()
	s.Members = 1
	r := &in.parts.Reloads
	s.Reloads = hybrid.ReloadStats{Applied: r.Applied.Load(), Rejected: r.Rejected.Load(),
		Failing: r.Failing.Load() > 0, LastApplied: *cmp.Or(r.LastApplied.Load(), &in.parts.Started)}
	if in.parts.State != nil {
		s.StateWrites, s.StateFailures = in.parts.State.Counts()
	}
	sortFunc(s.Limits, compareNames)
	if in.parts.Cluster != nil {
		in.addClusterStats(&s)
	}
	return s
}

// addClusterStats adds the counters of members and packets.
func (in *Inspector) addClusterStats(s *FullStats) {
	c := in.parts.Cluster.Stats()
	v := in.parts.Cluster.View()
	s.Members = len(v.StatefulNames())
	for _, l := range v.Lost {
		if !l.Left {
			s.MembersFailed++
		}
	}
	s.Tunnels = in.parts.Cluster.Tunnels()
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

const (
	statsTopic = "jatah.stats"
	// unsavedTopic is answered with "true" by a node without a state directory.
	unsavedTopic = "jatah.unsaved"
	// statsBytes is the part of a response that the limits may fill.
	statsBytes = fanout.MaxResponse * 3 / 4
	// limitBytes bounds the encoded size of a LimitStats without its name: each number takes at most 9 bytes.
	limitBytes = 8 + 9*(2*hybrid.Sources+8)
	// maxLimitName bounds the name of a limit in another member's response, in bytes.
	maxLimitName = 128
)

// ClusterStats is the result of [Inspector.ClusterStats].
type ClusterStats struct {
	Nodes   []NodeStats // the members that responded, sorted by name
	Missing []string    // stateful members that did not respond, or failed within Config.Grace; sorted
}

// NodeStats holds the statistics of one member.
type NodeStats struct {
	Node    string `msgpack:"-"`
	Ready   bool
	K       int          // the size of its membership view
	Omitted int          // the number of little-used limits that did not fit into the response
	Stats   FullStats    // in ClusterStats, without Memory, Ticks, Histogram.Fine and the maps
	Loss    inspect.Loss // as in inspect.Info
}

// ClusterStats collects the statistics of all members. It waits until all have responded or ctx ends, and for at most
// 2 s if ctx has no deadline. The only error is jatah.ErrClosed.
//
// Counters restart at 0 with each process, so compute rates per node before you sum them. Each member reports about
// 3000 limits at most.
func (in *Inspector) ClusterStats(ctx context.Context) (ClusterStats, error) {
	if in.parts.Leaving.Load() {
		return ClusterStats{}, hybrid.ErrClosed
	}
	var c ClusterStats
	for _, r := range in.parts.Topics.CallAll(ctx, statsTopic, nil) {
		if s, err := readStats(r.Node, r.Body); r.Err == nil && err == nil {
			c.Nodes = append(c.Nodes, s)
		} else {
			c.Missing = append(c.Missing, r.Node)
		}
	}
	return c, nil
}

// NodeStats returns this node's entry of ClusterStats, with all fields.
func (in *Inspector) NodeStats() NodeStats {
	h := in.parts.Engine.Info()
	return NodeStats{Node: in.parts.Name, Ready: in.parts.Ready() == nil, K: h.MemberCount, Stats: in.FullStats(),
		Loss: in.parts.Engine.Loss()}
}

// SavesNothing reports whether each running peer or server says within 0.5 s that it has no state directory. Then even
// a permanent override ends when all of them stop.
func (in *Inspector) SavesNothing(ctx context.Context) bool {
	if in.parts.State != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	replies := in.parts.Topics.CallStateful(ctx, unsavedTopic, nil)
	// A member that has failed is not asked, so its reply has no time.
	replies = slices.DeleteFunc(replies, func(r fanout.Reply) bool { return r.IsInstance || r.At.IsZero() })
	return len(replies) > 0 && !slices.ContainsFunc(replies, func(r fanout.Reply) bool { return string(r.Body) != "true" })
}

func (in *Inspector) handleUnsaved(context.Context, string, []byte) ([]byte, error) {
	return fmt.Append(nil, in.parts.State == nil), nil
}

// handleStats sends this node's statistics. It ignores the request, which later versions may use.
func (in *Inspector) handleStats(context.Context, string, []byte) ([]byte, error) {
	s := in.NodeStats()
	s.Stats.Forward.Latency.Fine = nil // it would rarely fit into a packet
	size := func(l inspect.LimitStats) int { return len(l.Name) + limitBytes }
	if limits := s.Stats.Limits; fitting(limits, statsBytes, size) < len(limits) {
		slices.SortStableFunc(limits, func(a, b inspect.LimitStats) int { return cmp.Compare(Decisions(&b), Decisions(&a)) })
		s.Stats.Limits = limits[:fitting(limits, statsBytes, size)]
		s.Omitted = len(limits) - len(s.Stats.Limits)
		sortFunc(s.Stats.Limits, compareNames)
	}
	return wire.Marshal(&s), nil
}

// fitting returns how many of the first items fit into room bytes.
func fitting[T any](items []T, room int, size func(T) int) int {
	for i, item := range items {
		room -= size(item)
		if room < 0 {
			return i
		}
	}
	return len(items)
}

// Decisions returns the total of a limit's decisions.
func Decisions(l *inspect.LimitStats) (n uint64) {
	for source := range l.Allowed {
		n += l.Allowed[source] + l.Denied[source]
	}
	return n
}

func compareNames(a, b inspect.LimitStats) int { return cmp.Compare(a.Name, b.Name) }

// readStats decodes and validates a response of handleStats.
func readStats(node string, b []byte) (NodeStats, error) {
	s := NodeStats{Node: node}
	if err := wire.Unmarshal(b, &s); err != nil {
		return NodeStats{}, fmt.Errorf("%w: malformed statistics: %w", fanout.ErrBadResponse, err)
	}
	if h := &s.Stats.Forward.Latency; len(h.Counts) != len(h.Bounds)+1 || !slices.IsSorted(h.Bounds) {
		return NodeStats{}, fmt.Errorf("%w: malformed histogram", fanout.ErrBadResponse)
	}
	previous := ""
	for _, l := range s.Stats.Limits {
		if l.Name <= previous || len(l.Name) > maxLimitName {
			return NodeStats{}, fmt.Errorf("%w: invalid or duplicate limit %.80q", fanout.ErrBadResponse, l.Name)
		}
		previous = l.Name
	}
	return s, nil
}
