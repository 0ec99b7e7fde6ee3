package explain

import (
	"cmp"
	"slices"
	"sync"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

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
	seq       uint64                    // of the view seen last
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
	if v.Seq <= d.seq {
		return // views may arrive out of order
	}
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
	d.seq, d.alive = v.Seq, alive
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
	slices.SortFunc(all, func(a, b lostHistory) int {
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
