package inspect

import (
	"context"
	"errors"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/wire"
)

// ClusterStats are the counters of all members.
type ClusterStats struct {
	Nodes   []NodeStats // the members that answered, sorted by name
	Missing []string    // members that were silent, or failed within Config.Grace; sorted
	Unknown []string    // members whose version does not know the question; sorted
}

// NodeStats are the counters of one member.
type NodeStats struct {
	Node    string
	Ready   bool
	K       int // the number of members in its member table
	Omitted int // the number of little-used limits that did not fit into the answer
	// In ClusterStats, Stats lacks Memory, Ticks, StateWrites, StateFailures, Dropped, LimitStats.Near and
	// Histogram.Fine.
	Stats Stats
}

// ClusterStats asks every member for its counters. It waits until all have answered or ctx ends. Without a deadline it
// waits at most 2 s. The only error is jatah.ErrClosed.
//
// Counters restart at 0 with each process, so compute differences for each node before you add them. An answer has
// room for about 3000 limits.
func (n *Node) ClusterStats(ctx context.Context) (ClusterStats, error) {
	if n.parts.Leaving.Load() {
		return ClusterStats{}, hybrid.ErrClosed
	}
	var c ClusterStats
	for _, r := range n.parts.Topics.CallAll(ctx, statsTopic, nil) {
		var s NodeStats
		err := r.Err
		if err == nil {
			s, err = readStats(r.Node, r.Body)
		}
		switch {
		case err == nil:
			c.Nodes = append(c.Nodes, s)
		case errors.Is(err, fanout.ErrUnknownTopic):
			c.Unknown = append(c.Unknown, r.Node)
		default:
			c.Missing = append(c.Missing, r.Node)
		}
	}
	return c, nil
}

// NodeStats returns this node's entry of ClusterStats, with all fields.
func (n *Node) NodeStats() NodeStats {
	h := n.parts.Engine.Info()
	return NodeStats{Node: n.parts.Name, Ready: n.parts.Ready() == nil, K: h.K, Stats: n.Stats()}
}

// answerStats sends this node's counters. It ignores the question, which later versions may use.
func (n *Node) answerStats(context.Context, string, []byte) ([]byte, error) {
	s := n.NodeStats()
	a := wireOf(&s)
	a.omitIdlestLimits()
	return wire.Marshal(&a), nil
}
