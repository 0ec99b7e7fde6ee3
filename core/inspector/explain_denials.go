package inspector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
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

func (in *Inspector) collectDenials(ctx context.Context, q inspect.ExplainQuery) (m denialHistory) {
	replies := in.parts.Topics.CallAllWithAbsent(ctx, denialsTopic, wire.Marshal(&q))
	now := in.parts.Engine.Now()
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
func (in *Inspector) handleDenials(_ context.Context, q inspect.ExplainQuery) (denialsResponse, error) {
	matches := KeyMatcher(q)
	var a denialsResponse
	a.Denials, a.Gaps, a.Since = in.parts.Engine.Denials(func(r *hybrid.Denials) bool {
		underLimit := q.Limit == "" || r.Limit == q.Limit
		return underLimit && matches(r.Key)
	})
	a.Since, a.Lost = in.departures.report(a.Since, in.parts.Engine.Now())
	if gap := in.departures.adoptedGap(); gap != 0 {
		a.Gaps = append(a.Gaps, hybrid.DenialGap{Until: gap})
	}
	if in.handedOff.Load() { // the successor reports them
		a.Denials = nil
	}
	sortFunc(a.Denials, func(a, b hybrid.Denials) int {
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
func (in *Inspector) HandOffDenials(ctx context.Context) {
	stateful := slices.DeleteFunc(in.Info().Members, func(m inspect.MemberInfo) bool {
		return m.State != inspect.Alive || m.Self || m.IsInstance || m.Unresponsive
	})
	successors := slices.DeleteFunc(slices.Clone(stateful), func(m inspect.MemberInfo) bool { return m.Leaving })
	if len(successors) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoffTimeout)
	defer cancel()
	all, gaps, since := in.parts.Engine.Denials(func(*hybrid.Denials) bool { return true })
	sortFunc(all, func(a, b hybrid.Denials) int { return cmp.Compare(b.Count+b.Issued, a.Count+a.Issued) })
	for len(all) > 0 {
		count := fitRequest(all)
		request := wire.Marshal(adoptRequest{Denials: all[:count]})
		_, err := in.parts.Topics.Call(ctx, successors[0].Name, adoptTopic, request)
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
	in.handedOff.Store(true)

	self, _ := in.parts.Cluster.View().Member(in.parts.Name)
	notice := adoptRequest{Done: self.Process(), Gap: in.departures.adoptedGap()}
	if !in.parts.IsInstance {
		notice.Since, notice.Lost = in.departures.report(since, in.parts.Engine.Now())
	}
	for _, gap := range gaps {
		notice.Gap = max(notice.Gap, gap.Until)
	}
	request := wire.Marshal(notice)
	// A member that misses the notice only warns without need.
	parallel.Range(stateful, func(_ int, m inspect.MemberInfo) {
		_, _ = in.parts.Topics.Call(ctx, m.Name, adoptTopic, request)
	})
}

// fitRequest returns how many of the denials fit into one request.
func fitRequest(all []hybrid.Denials) int {
	const overhead = 84 // bytes of one entry without its texts, at most
	size := func(r hybrid.Denials) int { return overhead + len(r.Limit) + len(r.Key) + len(r.Quota.Encode()) }
	return fitting(all, fanout.MaxRequest-overhead, size)
}

// adoptDenials takes in a part of a leaving member's history, or its notice. A node that is leaving too rejects a part,
// because it may have sent its own history already, and the part would then end with it.
func (in *Inspector) adoptDenials(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q adoptRequest
	if err := wire.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("malformed denials: %w", err)
	}
	if len(q.Denials) > 0 && in.parts.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	in.parts.Engine.AdoptDenials(q.Denials)
	if q.Done != 0 {
		in.departures.adopt(&q)
	}
	return nil, nil
}

// maxLost is how many lost histories a node remembers. The latest one alone says since when no denial is missing.
const maxLost = 16

// lostHistory names a process that has gone without handing off its history of denials.
type lostHistory struct {
	Node    string
	Process uint64
	At      clock.Instant // when that was noticed
}

// departures notices the members that go without handing off their history. Only a stateful node records them, because
// a leaving member notifies only those. The zero value is ready, and is safe for concurrent use.
type departures struct {
	mu        sync.Mutex
	alive     map[string]cluster.Member // by name
	handedOff map[uint64]bool           // the processes in alive whose history is safe
	lost      []lostHistory             // the latest first

	// These come from members that have left, so that a rolling restart forgets neither. 0 means none.
	since clock.Instant // when the earliest of them began to record departures
	gap   clock.Instant // the latest denial that any of them had evicted
}

// view compares the members with those of the view before. A restart counts too, because it is a new process.
func (d *departures) view(v *cluster.View, now clock.Instant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	alive := make(map[string]cluster.Member, len(v.Members))
	for _, m := range v.Members {
		alive[m.Name] = m
	}
	for name, m := range d.alive {
		if alive[name].Incarnation == m.Incarnation {
			continue
		}
		if !d.handedOff[m.Process()] && !alive[v.Self].IsInstance {
			d.lost = append(d.lost, lostHistory{Node: name, Process: m.Process(), At: now})
		}
		delete(d.handedOff, m.Process())
	}
	d.alive = alive
	d.trim()
}

// trim bounds the list of lost histories, and drops the processes that were only unreachable and are back.
func (d *departures) trim() {
	isBack := func(l lostHistory) bool { return d.alive[l.Node].Process() == l.Process }
	d.lost = latestLosses(slices.DeleteFunc(d.lost, isBack), 0)
}

// adopt takes in the notice of a member that has handed off its history.
func (d *departures) adopt(notice *adoptRequest) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, m := range d.alive {
		if m.Process() == notice.Done {
			if d.handedOff == nil {
				d.handedOff = map[uint64]bool{}
			}
			d.handedOff[notice.Done] = true
		}
	}
	if notice.Since != 0 {
		d.since = min(cmp.Or(d.since, notice.Since), notice.Since)
	}
	d.gap = max(d.gap, notice.Gap)
	d.lost = append(d.lost, notice.Lost...)
	d.trim()
}

// report returns the lost histories, and since when they are known. ownSince is when this node's own history begins.
func (d *departures) report(ownSince, now clock.Instant) (since clock.Instant, lost []lostHistory) {
	d.mu.Lock()
	defer d.mu.Unlock()
	since = max(min(ownSince, cmp.Or(d.since, ownSince)), now.Add(-hybrid.DenialRetention))
	return since, latestLosses(slices.Clone(d.lost), since)
}

func (d *departures) adoptedGap() clock.Instant {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.gap
}

// latestLosses returns up to maxLost losses from a time on, the latest first, and each process once. It reuses all.
func latestLosses(all []lostHistory, since clock.Instant) []lostHistory {
	sortFunc(all, func(a, b lostHistory) int {
		return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(a.Node, b.Node))
	})
	latest := all[:0]
	for _, l := range all {
		listed := slices.ContainsFunc(latest, func(o lostHistory) bool { return o.Node == l.Node && o.Process == l.Process })
		if !listed && l.At >= since && len(latest) < maxLost {
			latest = append(latest, l)
		}
	}
	return latest
}
