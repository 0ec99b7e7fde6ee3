package inspect

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
)

const (
	// watchTime is the time between two looks at the engine, unless the sync interval is longer.
	watchTime = time.Second
	// togetherTime is the time within which several lost members count as one incident. The failure detector notices
	// them one by one.
	togetherTime = 10 * time.Second
)

// watcher turns changes into events. It compares each view with the previous one. It polls the engine, so that no
// decision waits for the watcher.
type watcher struct {
	log  *eventLog
	done chan struct{}
	end  sync.Once

	mu      sync.Mutex
	seq     uint64 // of the view seen last
	alive   map[string]cluster.Incarnation
	lost    map[string]bool      // by name; true: the member has left in good order
	trouble map[string]time.Time // since when each member has been failed or silent
	cut     bool                 // a partition was suspected, and is not over

	// Only the loop uses these.
	health   hybrid.Health
	ready    bool
	doubtful map[string]bool // silent at the last look, perhaps only because of a lost packet
	silent   map[string]bool
}

func newWatcher(log *eventLog) *watcher {
	return &watcher{log: log, done: make(chan struct{}), trouble: map[string]time.Time{}, doubtful: map[string]bool{},
		silent: map[string]bool{}}
}

func (w *watcher) stop() { w.end.Do(func() { close(w.done) }) }

// run looks every watchTime until stop.
func (w *watcher) run(n *Node) {
	t := time.NewTicker(max(watchTime, n.core.SyncInterval))
	defer t.Stop()
	for {
		w.look(n.core.Engine.Health(), n.core.Settled(), time.Now())
		select {
		case <-w.done:
			return
		case <-t.C:
		}
	}
}

// view compares a view with the one before.
func (w *watcher) view(v *cluster.View, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if v.Seq <= w.seq {
		return // views may arrive out of order
	}
	first := w.seq == 0
	alive, lost := make(map[string]cluster.Incarnation, len(v.Members)), make(map[string]bool, len(v.Lost))
	for _, m := range v.Members {
		alive[m.Name] = m.Incarnation
	}
	for _, l := range v.Lost {
		lost[l.Name] = l.Left
	}
	if !first {
		w.compare(v.Self, alive, lost, now)
	}
	w.seq, w.alive, w.lost = v.Seq, alive, lost
	w.judge(now)
}

// compare notes the members that came and went. The caller holds w.mu.
func (w *watcher) compare(self string, alive map[string]cluster.Incarnation, lost map[string]bool, now time.Time) {
	var joined, back, left, failed, forgotten []string
	for name, inc := range alive {
		before, was := w.alive[name]
		gone, known := w.lost[name]
		switch {
		case name == self:
		case !was && known && !gone, was && before != inc:
			back = append(back, name)
		case !was:
			joined = append(joined, name)
		}
		if !was || before != inc {
			delete(w.trouble, name)
		}
	}
	for name := range w.alive {
		hasLeft, known := lost[name]
		if _, is := alive[name]; is {
			continue
		}
		if !known || hasLeft {
			left = append(left, name)
			delete(w.trouble, name)
			continue
		}
		failed = append(failed, name)
		if _, already := w.trouble[name]; !already {
			w.trouble[name] = now
		}
	}
	for name, hadLeft := range w.lost {
		hasLeft, known := lost[name]
		if _, is := alive[name]; !is && !hadLeft && (!known || hasLeft) {
			forgotten = append(forgotten, name)
			delete(w.trouble, name)
		}
	}
	w.members(EventJoined, joined, "joined the cluster", false)
	w.members(EventJoined, back, "is back, and takes part again", false)
	w.members(EventLeft, left, "left in good order", false)
	w.members(EventFailed, failed, "does not answer any more", true)
	w.members(EventForgotten, forgotten, "was forgotten", false)
}

// members notes one event for each of a few members, or one for all.
func (w *watcher) members(kind string, names []string, what string, warn bool) {
	slices.Sort(names)
	if len(names) > 3 {
		w.log.note(Event{Kind: kind, Text: fmt.Sprintf("%d members: %s; each %s", len(names), someNames(names), what),
			Warn: warn})
		return
	}
	for _, name := range names {
		w.log.note(Event{Kind: kind, Node: name, Text: name + " " + what, Warn: warn})
	}
}

// judge notes the start and the end of a suspected network partition: several members are lost at once. The caller
// holds w.mu.
func (w *watcher) judge(now time.Time) {
	var fresh []string
	members := len(w.alive)
	for name, since := range w.trouble {
		if _, alive := w.alive[name]; !alive {
			members++
		}
		if now.Sub(since) < togetherTime {
			fresh = append(fresh, name)
		}
	}
	switch {
	case !w.cut && len(fresh) >= 2:
		w.cut = true
		w.log.note(Event{Kind: EventPartition, Warn: true,
			Text: fmt.Sprintf("%d of %d members are out of reach since about the same time (%s): "+
				"the network may be cut", len(fresh), members, someNames(fresh))})
	case w.cut && len(w.trouble) == 0:
		w.cut = false
		w.log.note(Event{Kind: EventHealed, Text: "no member is out of reach any more"})
	}
}

// look compares the engine's health with that of the previous look.
func (w *watcher) look(s hybrid.Health, ready bool, now time.Time) {
	before := w.health
	w.health = s
	paused := s.Pauses > before.Pauses
	if paused {
		w.log.note(Event{Kind: EventPaused, Text: "this process stood still, so that its credit ran out", Warn: true})
	}
	w.noteTable(&before, &s)
	w.noteLease(&before, &s)
	if ready && !w.ready {
		w.ready = true
		w.log.note(Event{Kind: EventReady, Text: "this node is ready to decide"})
	}
	if in := s.HandOffsIn - before.HandOffsIn; in > 0 {
		w.log.note(Event{Kind: EventHandOff, Text: "took over the records of " + parts(in)})
	}
	if out := s.HandOffsOut - before.HandOffsOut; out > 0 {
		w.log.note(Event{Kind: EventHandOff, Text: "handed over the records of " + parts(out)})
	}
	if lost := s.HandOffsLost - before.HandOffsLost; lost > 0 {
		w.log.note(Event{Kind: EventHandOff, Text: "the hand-off of " + parts(lost) + " is a minute late", Warn: true})
	}
	w.listen(s.Silent, paused, now)
}

// noteTable notes a new coordinator and a new member table.
func (w *watcher) noteTable(before, s *hybrid.Health) {
	switch s.Coordinator {
	case before.Coordinator:
	case "":
		w.log.note(Event{Kind: EventCoordinator, Text: "this node knows of no coordinator", Warn: true})
	default:
		w.log.note(Event{Kind: EventCoordinator, Node: s.Coordinator, Text: s.Coordinator + " gives the leases now"})
	}
	if s.Table != 0 && (s.Table != before.Table || !slices.Equal(s.Members, before.Members)) {
		names := someNames(slices.Clone(s.Members))
		w.log.note(Event{Kind: EventTable, Text: fmt.Sprintf("member table %d has %s", s.Table, names)})
	}
}

// noteLease notes that this node's lease has run out or is back. The first lease is no event: EventReady follows it.
func (w *watcher) noteLease(before, s *hybrid.Health) {
	switch {
	case before.Leased && !s.Leased:
		w.log.note(Event{Kind: EventLease, Text: "this node has no lease, so it decides for no key", Warn: true})
	case !before.Leased && s.Leased && s.LeaseLapses > 0:
		w.log.note(Event{Kind: EventLease, Text: "this node has a lease again"})
	case s.Leased && s.LeaseLapses > before.LeaseLapses:
		w.log.note(Event{Kind: EventLease, Text: "this node was without a lease for a moment", Warn: true})
	}
}

func parts(n uint64) string {
	if n == 1 {
		return "1 partition"
	}
	return fmt.Sprintf("%d partitions", n)
}

// listen notes the members that have fallen silent, or answer again.
func (w *watcher) listen(silent []string, paused bool, now time.Time) {
	doubtful := make(map[string]bool, len(silent))
	w.mu.Lock()
	defer w.mu.Unlock()
	var fell, answer []string
	for _, name := range silent {
		doubtful[name] = true
		if w.doubtful[name] && !w.silent[name] && !paused { // a paused node could not hear anybody
			w.silent[name] = true
			fell = append(fell, name)
			if _, already := w.trouble[name]; !already {
				w.trouble[name] = now
			}
		}
	}
	for name := range maps.Clone(w.silent) {
		if doubtful[name] {
			continue
		}
		delete(w.silent, name)
		if _, alive := w.alive[name]; alive {
			delete(w.trouble, name)
			answer = append(answer, name)
		}
	}
	w.doubtful = doubtful
	w.members(EventSilent, fell, "does not answer this node; the keys that it owns are decided by their fallback", true)
	w.members(EventAnswers, answer, "answers again", false)
	w.judge(now)
}
