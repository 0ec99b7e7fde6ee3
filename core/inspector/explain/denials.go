package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/inspector/display"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// Each member keeps a history of its denials. Explain merges them, and a member that leaves hands its history off.
// The history of a member that is killed is lost, and the stateful members remember that: see departures.

const (
	denialsTopic = "jatah.denials"
	adoptTopic   = "jatah.denials.adopt"
	// maxDenials and maxGaps bound the response of one member.
	maxDenials = 2 * MaxExplanations
	maxGaps    = 4096
	// handoffTimeout bounds how long a leaving member spends on handing off its history.
	handoffTimeout = 500 * time.Millisecond
)

type denialsResponse struct {
	Denials []hybrid.Denials
	More    bool
	Gaps    []hybrid.DenialGap
	Since   clock.Instant
	Lost    []lostHistory
}

// denialHistory is the merged history of all members for some keys. Times are Unix nanoseconds.
type denialHistory struct {
	denials []hybrid.Denials // a key may have one from each member
	more    bool
	gaps    []hybrid.DenialGap
	since   clock.Instant // since then, the history is complete except for the gaps, and the lost and missing members
	lost    []lostHistory // the latest first
	missing []string
}

func (x *Explainer) collectDenials(ctx context.Context, q inspect.ExplainQuery) (m denialHistory) {
	replies := x.parts.Topics.CallAllWithAbsent(ctx, denialsTopic, wire.Marshal(&q))
	now := x.parts.Engine.Now()
	m.since = now
	instances := map[string]bool{}
	var absent []lostHistory
	for _, r := range replies {
		instances[r.Node] = r.IsInstance
		if r.Absent { // it was probably killed so recently that the servers still list it
			absent = append(absent, lostHistory{Node: r.Node, At: now})
			continue
		}
		var a denialsResponse
		if r.Err != nil || wire.Unmarshal(r.Body, &a) != nil {
			m.missing = append(m.missing, r.Node)
			continue
		}
		m.denials = append(m.denials, a.Denials[:min(len(a.Denials), maxDenials)]...)
		m.more = m.more || a.More
		m.gaps = append(m.gaps, a.Gaps...)
		m.lost = append(m.lost, a.Lost...)
		if !r.IsInstance { // it has seen every departure since then, so one such member is enough
			m.since = min(m.since, a.Since)
		}
	}
	// One server may have lost its connection to an instance that another still lists. The reply then says more.
	m.lost = slices.DeleteFunc(m.lost, func(l lostHistory) bool { return instances[l.Node] })
	m.lost = latestLosses(append(m.lost, absent...), m.since)
	return m
}

// totals sums up the denials of each key over all members. Count then includes the orphaned denials. A key is left out
// if no caller has seen its denials, as when the owner's answer came too late.
func (m *denialHistory) totals() (all []*hybrid.Denials) {
	type id struct {
		limit, key string
		dryRun     bool
	}
	sums := map[id]*hybrid.Denials{}
	for _, r := range m.denials {
		if sum := sums[id{r.Limit, r.Key, r.DryRun}]; sum != nil {
			sum.Add(&r)
		} else {
			sums[id{r.Limit, r.Key, r.DryRun}] = &r
		}
	}
	for _, sum := range sums {
		if sum.Count += sum.Orphaned(); sum.Count > 0 {
			all = append(all, sum)
		}
	}
	return all
}

// lostNames returns the members whose history is lost, the latest first. A name is listed once, however often it was
// restarted.
func (m *denialHistory) lostNames() (names []string) {
	for _, l := range m.lost {
		if !slices.Contains(names, l.Node) {
			names = append(names, l.Node)
		}
	}
	return names
}

// truncated returns the limits whose denials were evicted from a full history, and the time of the latest evicted
// denial. The limit "" means all.
func (m *denialHistory) truncated(limit string) (limits []string, until clock.Instant) {
	if userinput.MeantAsDefinition(limit) {
		limit = hybrid.InlineLimits
	}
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
	if len(m.lost) > 0 {
		until = max(until, m.lost[0].At)
	}
	return max(m.since, until).Time()
}

// handleDenials sends the denials of the key itself, and the latest ones of keys that contain it.
func (x *Explainer) handleDenials(_ context.Context, q inspect.ExplainQuery) (denialsResponse, error) {
	matches := KeyMatcher(q)
	var a denialsResponse
	a.Denials, a.Gaps, a.Since = x.parts.Engine.Denials(func(r *hybrid.Denials) bool {
		underLimit := q.Limit == "" || r.Limit == q.Limit
		return underLimit && matches(r.Key)
	})
	a.Since, a.Lost = x.departures.report(a.Since, x.parts.Engine.Now())
	if gap := x.departures.adoptedGap(); gap != 0 {
		a.Gaps = append(a.Gaps, hybrid.DenialGap{Until: gap})
	}
	if x.handedOff.Load() { // the successor reports them
		a.Denials = nil
	}
	slices.SortFunc(a.Denials, func(a, b hybrid.Denials) int {
		return cmp.Or(display.TrueFirst(a.Key == q.Key, b.Key == q.Key), cmp.Compare(b.Last, a.Last))
	})
	if len(a.Denials) > maxDenials {
		a.Denials = a.Denials[:maxDenials]
		a.More = true
	}
	if len(a.Gaps) > maxGaps {
		latest := slices.MaxFunc(a.Gaps, func(a, b hybrid.DenialGap) int { return cmp.Compare(a.Until, b.Until) })
		a.Gaps = []hybrid.DenialGap{{Until: latest.Until}}
	}
	return a, nil
}

// adoptRequest has either a part of a leaving member's history, or the notice that all parts were adopted.
type adoptRequest struct {
	Denials []hybrid.Denials

	Done  uint64        // the process of the sender, in the notice
	Since clock.Instant // these two are as in denialsResponse, in the notice of a stateful member
	Lost  []lostHistory
	Gap   clock.Instant // the sender has evicted denials up to then
}

// HandOffDenials sends this node's history to a stateful member, as far as time allows, the most denied keys first.
// If all of it has arrived, it tells the stateful members, which otherwise record the history as lost.
func (x *Explainer) HandOffDenials(ctx context.Context) {
	stateful := slices.DeleteFunc(x.members.Info().Members, func(m inspect.MemberInfo) bool {
		return m.State != inspect.Alive || m.Self || m.IsInstance || m.Unresponsive
	})
	successors := slices.DeleteFunc(slices.Clone(stateful), func(m inspect.MemberInfo) bool { return m.Leaving })
	if len(successors) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoffTimeout)
	defer cancel()
	all, gaps, since := x.parts.Engine.Denials(func(*hybrid.Denials) bool { return true })
	slices.SortFunc(all, func(a, b hybrid.Denials) int { return cmp.Compare(b.Count+b.Issued, a.Count+a.Issued) })
	for len(all) > 0 {
		count := fitRequest(all)
		request := wire.Marshal(adoptRequest{Denials: all[:count]})
		_, err := x.parts.Topics.Call(ctx, successors[0].Name, adoptTopic, request)
		rejected := errors.Is(err, fanout.ErrBadResponse)
		switch {
		case err == nil:
			all = all[count:]
		case rejected && len(successors) > 1: // it has begun to leave too
			successors = successors[1:]
		default:
			return // if they have arrived, a retry would count them twice
		}
	}
	x.handedOff.Store(true)

	self, _ := x.parts.Cluster.View().Member(x.parts.Name)
	notice := adoptRequest{Done: self.Process(), Gap: x.departures.adoptedGap()}
	if !x.parts.IsInstance {
		notice.Since, notice.Lost = x.departures.report(since, x.parts.Engine.Now())
	}
	for _, gap := range gaps {
		notice.Gap = max(notice.Gap, gap.Until)
	}
	request := wire.Marshal(notice)
	// A member that misses the notice only warns without need.
	parallel.Range(stateful, func(_ int, m inspect.MemberInfo) {
		_, _ = x.parts.Topics.Call(ctx, m.Name, adoptTopic, request)
	})
}

// fitRequest returns how many of the denials fit into one request.
func fitRequest(all []hybrid.Denials) int {
	const overhead = 84 // bytes of one entry without its texts, at most
	bytes := overhead
	for i, r := range all {
		bytes += overhead + len(r.Limit) + len(r.Key) + len(r.Quota.Encode())
		if bytes > fanout.MaxRequest {
			return i
		}
	}
	return len(all)
}

// adoptDenials takes in a part of a leaving member's history, or its notice. A node that is leaving too rejects a part,
// because it may have sent its own history already, and the part would then end with it.
func (x *Explainer) adoptDenials(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q adoptRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed denials: %w", err)
	}
	if len(q.Denials) > 0 && x.parts.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	x.parts.Engine.AdoptDenials(q.Denials)
	if q.Done != 0 {
		x.departures.adopt(&q)
	}
	return nil, nil
}
