package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/wire"
)

// Each member keeps a history of its denials. Explain merges them, and a member that leaves hands its history off.

const (
	denialsTopic = "jatah.denials"
	adoptTopic   = "jatah.denials.adopt"
	// maxDenials and maxGaps bound the response of one member.
	maxDenials = 2 * MaxExplanations
	maxGaps    = 4096
	// handoffTime bounds how long a leaving member spends on handing off its history.
	handoffTime = 500 * time.Millisecond
)

type denialsResponse struct {
	Denials []hybrid.Denials
	More    bool
	Gaps    []hybrid.DenialGap
	Since   int64
}

// denialHistory is the merged history of all members for some keys. Times are Unix nanoseconds.
type denialHistory struct {
	denials []hybrid.Denials // a key may have one from each member
	more    bool
	gaps    []hybrid.DenialGap
	since   int64 // since then, the history of all responding members is complete except for the gaps
	missing []string
}

func (n *Node) collectDenials(ctx context.Context, q ExplainQuery) (m denialHistory) {
	for _, r := range n.parts.Topics.CallAll(ctx, denialsTopic, wire.Marshal(&q)) {
		var a denialsResponse
		if r.Err == nil {
			r.Err = wire.Unmarshal(r.Body, &a)
		}
		if r.Err != nil {
			m.missing = append(m.missing, r.Node)
			continue
		}
		m.denials = append(m.denials, a.Denials[:min(len(a.Denials), maxDenials)]...)
		m.more = m.more || a.More
		m.gaps = append(m.gaps, a.Gaps...)
		m.since = max(m.since, a.Since)
	}
	if m.since == 0 { // no member responded
		m.since = n.parts.Engine.Now()
	}
	return m
}

// truncated returns the limits whose denials were evicted from a full history, and the time of the latest evicted
// denial. The limit "" means all.
func (m *denialHistory) truncated(limit string) (limits []string, until int64) {
	for _, gap := range m.gaps {
		concerns := limit == "" || gap.Group == limit || gap.Group == ""
		if concerns && gap.Until >= m.since {
			limits = append(limits, cmp.Or(gap.Group, "several limits"))
			until = max(until, gap.Until)
		}
	}
	slices.Sort(limits)
	return slices.Compact(limits), until
}

// completeSince returns the time from which the history of a limit is complete.
func (m *denialHistory) completeSince(limit string) time.Time {
	_, until := m.truncated(limit)
	return time.Unix(0, max(m.since, until))
}

// handleDenials sends the denials of the key itself, and the latest ones of keys that contain it.
func (n *Node) handleDenials(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q ExplainQuery
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed request: %w", err)
	}
	matches := q.Matcher()
	var a denialsResponse
	a.Denials, a.Gaps, a.Since = n.parts.Engine.Denials(func(r *hybrid.Denials) bool {
		underLimit := q.Limit == "" || r.Limit == q.Limit
		return underLimit && matches(r.Key)
	})
	slices.SortFunc(a.Denials, func(a, b hybrid.Denials) int {
		return cmp.Or(trueFirst(a.Key == q.Key, b.Key == q.Key), cmp.Compare(b.Last, a.Last))
	})
	if len(a.Denials) > maxDenials {
		a.Denials = a.Denials[:maxDenials]
		a.More = true
	}
	if len(a.Gaps) > maxGaps {
		latest := slices.MaxFunc(a.Gaps, func(a, b hybrid.DenialGap) int { return cmp.Compare(a.Until, b.Until) })
		a.Gaps = []hybrid.DenialGap{{Until: latest.Until}}
	}
	return wire.Marshal(&a), nil
}

type adoptRequest struct{ Denials []hybrid.Denials }

// handoffDenials sends this node's history to a stateful member, as far as time allows, the most denied keys first.
func (n *Node) handoffDenials(ctx context.Context) {
	members := n.Info().Members
	successor := slices.IndexFunc(members, func(m MemberInfo) bool {
		return m.State == Alive && !m.Self && !m.Stateless && !m.Leaving && !m.Unresponsive
	})
	if successor < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoffTime)
	defer cancel()
	all, _, _ := n.parts.Engine.Denials(func(*hybrid.Denials) bool { return true })
	slices.SortFunc(all, func(a, b hybrid.Denials) int { return cmp.Compare(b.Count, a.Count) })
	for len(all) > 0 {
		count := fitRequest(all)
		request := wire.Marshal(adoptRequest{all[:count]})
		if _, err := n.parts.Topics.Call(ctx, members[successor].Name, adoptTopic, request); err != nil {
			return // a retry could count them twice
		}
		all = all[count:]
	}
}

// fitRequest returns how many of the denials fit into one request.
func fitRequest(all []hybrid.Denials) int {
	const overhead = 64 // bytes of one entry without its texts, at most
	bytes := overhead
	for i, r := range all {
		bytes += overhead + len(r.Limit) + len(r.Key) + len(r.Quota.Encode())
		if bytes > fanout.MaxRequest {
			return i
		}
	}
	return len(all)
}

func (n *Node) adoptDenials(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q adoptRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed denials: %w", err)
	}
	n.parts.Engine.AdoptDenials(q.Denials)
	return nil, nil
}
