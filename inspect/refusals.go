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

// This file collects the refusals that the members remember, and passes them on when a member leaves.

const (
	refusalsTopic = "jatah.refusals"
	adoptTopic    = "jatah.refusals.adopt"
	// maxRefusals and maxGaps bound the answer of one member.
	maxRefusals = 2 * MaxExplanations
	maxGaps     = 4096
	// handOverTime bounds the time in which a member that leaves passes its refusals on.
	handOverTime = 500 * time.Millisecond
)

type refusalsAnswer struct {
	Refusals []hybrid.Denials
	More     bool
	Gaps     []hybrid.DenialGap
	Since    int64
}

// refusalMemory is what all members remember of some keys. Times are in ns since 1970.
type refusalMemory struct {
	refusals []hybrid.Denials // a key may have one from each member
	more     bool
	gaps     []hybrid.DenialGap
	since    int64 // all members that answered know their refusals since then, but for the gaps
	missing  []string
}

func (n *Node) askRefusals(ctx context.Context, q ExplainQuery) (m refusalMemory) {
	for _, r := range n.parts.Topics.CallAll(ctx, refusalsTopic, wire.Marshal(&q)) {
		var a refusalsAnswer
		if r.Err == nil {
			r.Err = wire.Unmarshal(r.Body, &a)
		}
		if r.Err != nil {
			m.missing = append(m.missing, r.Node)
			continue
		}
		m.refusals = append(m.refusals, a.Refusals[:min(len(a.Refusals), maxRefusals)]...)
		m.more = m.more || a.More
		m.gaps = append(m.gaps, a.Gaps...)
		m.since = max(m.since, a.Since)
	}
	if m.since == 0 { // nobody has answered
		m.since = n.parts.Engine.Now()
	}
	return m
}

// crowded returns the limits that have lost refusals for lack of room, and the time of the latest such refusal.
// The limit "" means all.
func (m *refusalMemory) crowded(limit string) (limits []string, until int64) {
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

// completeSince returns the time after which no refusal under a limit is forgotten.
func (m *refusalMemory) completeSince(limit string) time.Time {
	_, until := m.crowded(limit)
	return time.Unix(0, max(m.since, until))
}

// answerRefusals sends the refusals of the key itself, and the latest ones of keys that contain it.
func (n *Node) answerRefusals(_ context.Context, _ string, question []byte) ([]byte, error) {
	var q ExplainQuery
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("the question cannot be read: %w", err)
	}
	matches := q.Matcher()
	var a refusalsAnswer
	a.Refusals, a.Gaps, a.Since = n.parts.Engine.Denials(func(r *hybrid.Denials) bool {
		underLimit := q.Limit == "" || r.Limit == q.Limit
		return underLimit && matches(r.Key)
	})
	slices.SortFunc(a.Refusals, func(a, b hybrid.Denials) int {
		return cmp.Or(trueFirst(a.Key == q.Key, b.Key == q.Key), cmp.Compare(b.Last, a.Last))
	})
	if len(a.Refusals) > maxRefusals {
		a.Refusals = a.Refusals[:maxRefusals]
		a.More = true
	}
	if len(a.Gaps) > maxGaps {
		latest := slices.MaxFunc(a.Gaps, func(a, b hybrid.DenialGap) int { return cmp.Compare(a.Until, b.Until) })
		a.Gaps = []hybrid.DenialGap{{Until: latest.Until}}
	}
	return wire.Marshal(&a), nil
}

type adoptQuestion struct{ Refusals []hybrid.Denials }

// handOverRefusals passes this node's refusals to another member, as far as the time allows.
// Keys with many refusals go first.
func (n *Node) handOverRefusals(ctx context.Context) {
	members := n.Info().Members
	heir := slices.IndexFunc(members, func(m MemberInfo) bool {
		return m.State == Alive && !m.Self && !m.Leaving && !m.Unresponsive
	})
	if heir < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	all, _, _ := n.parts.Engine.Denials(func(*hybrid.Denials) bool { return true })
	slices.SortFunc(all, func(a, b hybrid.Denials) int { return cmp.Compare(b.Count, a.Count) })
	for len(all) > 0 {
		count := fitQuestion(all)
		question := wire.Marshal(adoptQuestion{all[:count]})
		if _, err := n.parts.Topics.Call(ctx, members[heir].Name, adoptTopic, question); err != nil {
			return // a second try could count them twice
		}
		all = all[count:]
	}
}

// fitQuestion returns how many of the refusals fit into one question.
func fitQuestion(all []hybrid.Denials) int {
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

func (n *Node) adoptRefusals(_ context.Context, _ string, question []byte) ([]byte, error) {
	var q adoptQuestion
	if err := wire.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("the refusals cannot be read: %w", err)
	}
	n.parts.Engine.AdoptDenials(q.Refusals)
	return nil, nil
}
