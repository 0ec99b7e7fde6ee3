package inspector

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// pollInterval is how often the engine is polled, unless the sync interval is longer.
	pollInterval = time.Second
	// incidentWindow is the time within which several lost members count as one incident. The failure detector notices
	// them one by one.
	incidentWindow = 10 * time.Second
)

// watcher turns changes into events and log lines. It compares each view with the previous one. It polls the engine,
// so that no decision waits for the watcher.
type watcher struct {
	events *eventLog
	logger *slog.Logger
	self   string
	health func() hybrid.Health
	done   chan struct{}
	end    sync.Once

	mu          sync.Mutex
	alive       map[string]cluster.Incarnation // nil before the first view
	lost        map[string]bool                // by name; true: the member has left gracefully
	unreachable map[string]time.Time           // since when each member has been failed or unresponsive
	partitioned bool                           // a partition was suspected, and is not over
	outages     *outageLog
	pending     []memberLine    // oldest first; bounded, because a node may be without a leader for long
	heldCounts  map[string]bool // by member: it owned keys when it was last seen in the membership view

	// Only the loop uses these.
	polled       hybrid.Health // at the last poll
	loss         inspect.Loss  // at the last poll
	loggedUntil  clock.Instant // earlier losses are not logged
	ready        bool
	unresponsive map[string]bool
}

func newWatcher(events *eventLog, logger *slog.Logger, self string, health func() hybrid.Health) *watcher {
	return &watcher{events: events, logger: logger, self: self, health: health, done: make(chan struct{}),
		outages: newOutageLog(logger), heldCounts: map[string]bool{},
		unreachable: map[string]time.Time{}, unresponsive: map[string]bool{}}
}

func (w *watcher) stop() {
	w.end.Do(func() { close(w.done) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logMembers(w.health(), time.Now())
}

// run polls until stop. A standalone node is polled once, because its health never changes.
func (w *watcher) run(p *parts.Parts) {
	if p.Cluster == nil {
		w.poll(p.Engine.Health(), p.Joined(), time.Now())
		return
	}
	interval := max(pollInterval, p.SyncInterval)
	partitions := p.Engine.Info().Partitions
	// A node that restarts quickly gets its partitions back before another has logged their loss.
	w.loggedUntil = clock.At(p.Started.Add(-incidentWindow))
	for {
		w.poll(p.Engine.Health(), p.Joined(), time.Now())
		w.logLoss(p.Engine.Loss(), partitions, p.Engine.Now())
		if !chans.Sleep(w.done, p.Grid.Nearest(interval)) {
			return
		}
	}
}

// view compares a view with the one before. It goes on after stop, because a stopping node may still be the leader.
func (w *watcher) view(v *cluster.View, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	alive := make(map[string]cluster.Incarnation, len(v.Members))
	lost := make(map[string]bool, len(v.Lost))
	for _, m := range v.Members {
		if !m.IsInstance { // one deployment of those would fill the event log
			alive[m.Name] = m.Incarnation
		}
	}
	for _, l := range v.Lost {
		lost[l.Name] = l.Left
	}
	w.compare(alive, lost, now)
	maps.DeleteFunc(w.heldCounts, func(name string, _ bool) bool {
		_, isLost := lost[name]
		return alive[name] == 0 && !isLost
	})
	w.alive = alive
	w.lost = lost
	if len(w.pending) > 0 { // most views only change the instances
		w.logMembers(w.health(), now)
	}
	w.notePartition(now)
}

// change is something that happens to a member, with its event and its log line.
type change struct {
	kind, text string // of the event
	line       string
}

var (
	joined    = change{inspect.EventJoined, "joined the cluster", "member joined"}
	cameBack  = change{inspect.EventJoined, "is back", "member is back"}
	left      = change{inspect.EventLeft, "left gracefully", "member left"}
	failed    = change{inspect.EventFailed, "has failed", "member failed"}
	forgotten = change{inspect.EventForgotten, "was forgotten", "member forgotten"}
)

// changes lists the members that differ between the previous view and a new one. The caller holds w.mu.
func (w *watcher) changes(alive map[string]cluster.Incarnation, lost map[string]bool) map[change][]string {
	all := map[change][]string{}
	for name, incarnation := range alive {
		before, wasAlive := w.alive[name]
		_, wasLost := w.lost[name]
		switch {
		case name == w.self, before == incarnation:
		case wasAlive, wasLost:
			all[cameBack] = append(all[cameBack], name)
		default:
			all[joined] = append(all[joined], name)
		}
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(w.alive)), maps.Keys(w.lost)) {
		_, isAlive := alive[name]
		hasLeft, isLost := lost[name]
		hadLeft, wasLost := w.lost[name]
		switch {
		case isAlive, hadLeft:
		case !isLost:
			all[forgotten] = append(all[forgotten], name)
		case hasLeft:
			all[left] = append(all[left], name)
		case !wasLost:
			all[failed] = append(all[failed], name)
		}
	}
	return all
}

// compare notes and logs the members that came and went. The caller holds w.mu.
func (w *watcher) compare(alive map[string]cluster.Incarnation, lost map[string]bool, now time.Time) {
	all := w.changes(alive, lost)
	if chans.Closed(w.done) {
		// Members do not announce their leave to a node that has left, so those that stop with it would seem to fail.
		delete(all, failed)
		delete(all, forgotten)
	}
	for _, c := range []change{joined, cameBack, left, failed, forgotten} {
		w.noteMembers(c.kind, all[c], c.text, c == failed)
		for _, name := range all[c] {
			if w.alive != nil { // the members of the first view were there before this node
				w.pending = appendNewest(w.pending, memberLine{c, name, len(alive), now}, maxEvents)
			}
			w.outages.drop(name)
			if c != failed {
				delete(w.unreachable, name)
			} else {
				w.unreachable[name] = cmp.Or(w.unreachable[name], now)
			}
		}
	}
}

// noteMembers notes one event for each of a few members, or one for all.
func (w *watcher) noteMembers(kind string, names []string, what string, warn bool) {
	slices.Sort(names)
	if len(names) > 3 {
		w.events.note(inspect.Event{Kind: kind,
			Text: fmt.Sprintf("%d members: %s; each %s", len(names), display.List(names), what),
			Warn: warn})
		return
	}
	for _, name := range names {
		w.events.note(inspect.Event{Kind: kind, Node: name, Text: name + " " + what, Warn: warn})
	}
}

// notePartition notes the start and the end of a suspected network partition: several members are lost at once.
// The caller holds w.mu.
func (w *watcher) notePartition(now time.Time) {
	var fresh []string
	members := len(w.alive)
	for name, since := range w.unreachable {
		if _, alive := w.alive[name]; !alive {
			members++
		}
		if now.Sub(since) < incidentWindow {
			fresh = append(fresh, name)
		}
	}
	switch {
	case !w.partitioned && len(fresh) >= 2:
		w.partitioned = true
		slices.Sort(fresh)
		w.events.note(inspect.Event{Kind: inspect.EventPartition, Warn: true,
			Text: fmt.Sprintf("%d of %d members became unreachable at about the same time (%s): "+
				"the network may be partitioned", len(fresh), members, display.List(fresh))})
	case w.partitioned && len(w.unreachable) == 0:
		w.partitioned = false
		w.events.note(inspect.Event{Kind: inspect.EventHealed, Text: "all members are reachable again"})
	}
}

// poll compares the engine's health with that of the previous poll.
func (w *watcher) poll(s hybrid.Health, ready bool, now time.Time) {
	before := w.polled
	w.polled = s
	paused := s.Pauses > before.Pauses
	if paused {
		w.events.note(inspect.Event{Kind: inspect.EventPaused, Warn: true,
			Text: "this process was paused, so its allowances and grants expired"})
	}
	w.noteMembership(&before, &s)
	w.noteLease(&before, &s)
	if ready && !w.ready {
		w.ready = true
		w.events.note(inspect.Event{Kind: inspect.EventReady, Text: "this node is ready to decide"})
	}
	if in := s.HandoffsIn - before.HandoffsIn; in > 0 {
		w.events.note(inspect.Event{Kind: inspect.EventHandoff, Text: "received " + display.Plural(in, "partition")})
	}
	if out := s.HandoffsOut - before.HandoffsOut; out > 0 {
		w.events.note(inspect.Event{Kind: inspect.EventHandoff, Text: "handed off " + display.Plural(out, "partition")})
	}
	if lost := s.HandoffsLost - before.HandoffsLost; lost > 0 {
		w.events.note(inspect.Event{Kind: inspect.EventHandoff, Warn: true,
			Text: "the handoff of " + display.Plural(lost, "partition") + " is a minute late"})
	}
	w.noteUnresponsive(before.Unresponsive, s.Unresponsive, paused, now)
	w.logOutages(&s, paused, now)
	w.logSuspensions(before.Suspended, s.Suspended)
}

// logSuspensions logs the limits that have lost their allowances since the previous poll. A suspension lasts a minute,
// so the lines need no rate limit.
func (w *watcher) logSuspensions(before, suspended []string) {
	for _, limit := range suspended {
		if !slices.Contains(before, limit) {
			w.logger.Warn("allowances are suspended for a minute, because too many keys are near their limit; "+
				"requests wait for this node meanwhile; if this recurs, raise the burst, or add servers if you run any",
				"limit", cmp.Or(limit, "(all)"))
		}
	}
}

// logLoss logs a loss once, although its partitions may move between nodes later. It waits until two polls agree,
// because partitions open one by one, and a state file may be about to restore them.
func (w *watcher) logLoss(l inspect.Loss, partitions int, now clock.Instant) {
	if l == w.loss && clock.Instant(l.At) > w.loggedUntil {
		w.loggedUntil = now
		share, at := display.Loss(l, partitions)
		w.logger.Error("partitions of this node have lost both copies; jatah doctor shows the cluster's total",
			"partitions", l.Partitions, "share_of_all_keys", share, "at", at)
	}
	w.loss = l
}

// logOutages logs changed members, unresponsive and late owners, and the use of the fallback.
func (w *watcher) logOutages(s *hybrid.Health, paused bool, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logMembers(*s, now)
	if !paused { // a paused node could not receive anything
		noOwner := func(name string) bool { return w.alive[name] == 0 || !w.heldCounts[name] }
		w.outages.owners(slices.DeleteFunc(slices.Clone(s.Unresponsive), noOwner), now)
	}
	w.outages.lateOwners(s.LateRequests, now)
	w.outages.fallback(s.Fallbacks, now)
}

// LateOwners returns the owners that this node has found late in the last minute, sorted.
func (in *Inspector) LateOwners(now time.Time) []string {
	w := in.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.outages.recentlyLate(now)
}

// noteMembership records a new leader and a new membership view.
func (w *watcher) noteMembership(before, s *hybrid.Health) {
	switch s.Leader {
	case before.Leader:
	case "":
		w.events.note(inspect.Event{Kind: inspect.EventLeader, Text: "this node knows of no leader", Warn: true})
	default:
		w.events.note(inspect.Event{Kind: inspect.EventLeader, Node: s.Leader, Text: s.Leader + " is the leader now"})
	}
	changed := s.Epoch != before.Epoch || !slices.Equal(s.Members, before.Members)
	if s.Epoch != 0 && changed {
		names := display.List(slices.Sorted(slices.Values(s.Owners)))
		w.events.note(inspect.Event{Kind: inspect.EventMembership, Text: "the keys are spread over " + names})
	}
}

// noteLease records that this node's lease has expired or was regained. The first lease is not an event, because
// EventReady follows it.
func (w *watcher) noteLease(before, s *hybrid.Health) {
	switch {
	case before.Leased && !s.Leased:
		w.events.note(inspect.Event{Kind: inspect.EventLease,
			Text: "this node has no lease, because no leader responds", Warn: true})
	case !before.Leased && s.Leased && s.LeaseLapses > 0:
		w.events.note(inspect.Event{Kind: inspect.EventLease, Text: "this node has a lease again"})
	case s.Leased && s.LeaseLapses > before.LeaseLapses:
		w.events.note(inspect.Event{Kind: inspect.EventLease, Text: "this node was without a lease for a moment", Warn: true})
	}
}

// noteUnresponsive notes the members that have become unresponsive, or have recovered. A member must be suspected,
// which means unresponsive at the previous poll too, because one poll may only have seen a lost packet.
func (w *watcher) noteUnresponsive(suspected, unresponsive []string, paused bool, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var lost, recovered []string
	for _, name := range unresponsive {
		if slices.Contains(suspected, name) && !w.unresponsive[name] && !paused { // a paused node could not receive anything
			w.unresponsive[name] = true
			lost = append(lost, name)
			w.unreachable[name] = cmp.Or(w.unreachable[name], now)
		}
	}
	for name := range w.unresponsive {
		if slices.Contains(unresponsive, name) {
			continue
		}
		delete(w.unresponsive, name)
		if _, alive := w.alive[name]; alive {
			delete(w.unreachable, name)
			recovered = append(recovered, name)
		}
	}
	w.noteMembers(inspect.EventUnresponsive, lost, "is unresponsive", true)
	w.noteMembers(inspect.EventResponsive, recovered, "is responsive again", false)
	w.notePartition(now)
}
