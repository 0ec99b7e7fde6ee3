//go:build system

package process

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
)

// stream is a load on one key, through some nodes, until it is stopped.
type stream struct {
	flood
	rule    rule
	key     string
	cluster *netnsCluster
	nodes   []int
	ended   atomic.Bool
	workers sync.WaitGroup
}

// pressure is how hard a stream presses on each node.
type pressure struct {
	workers int // each sends one request at a time
	pace    time.Duration
}

var (
	// steady offers 80/s at each node, nearly three times the limit of kinds.
	steady = pressure{2, 25 * time.Millisecond}
	// sudden empties a bucket of kinds within about 100 ms.
	sudden = pressure{2, 8 * time.Millisecond}
	// salvo puts more than a node's part of the burst of kinds into its queue at once.
	salvo = pressure{30, 250 * time.Millisecond}
)

// load begins a stream to some nodes.
func (r *netnsCluster) load(limit rule, key string, p pressure, nodes ...int) *stream {
	s := &stream{rule: limit, key: key, cluster: r}
	s.first, s.sources = time.Since(r.begin), map[string]int{}
	s.last = s.first
	s.press(p, nodes...)
	r.t.Cleanup(func() { s.ended.Store(true) })
	return s
}

// press sends the stream to more nodes.
func (s *stream) press(p pressure, nodes ...int) {
	s.nodes = append(s.nodes, nodes...)
	for _, i := range nodes {
		for range p.workers {
			s.workers.Go(func() { s.request(s.cluster.nodes[i], p.pace) })
		}
	}
}

// everyKind begins a steady stream of each limit through all nodes, on keys that one node owns.
func (r *netnsCluster) everyKind(owner int) (all []*stream) {
	r.t.Helper()
	for _, l := range r.rules {
		all = append(all, r.load(l, r.keyOf(l, owner), steady, r.every()...))
	}
	return all
}

func (r *netnsCluster) every() []int { return r.except(-1) }

func (s *stream) request(m *member, pace time.Duration) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for ; !s.ended.Load(); <-tick.C {
		down, sent := m.down.Load(), time.Since(s.cluster.begin)
		at := m.server()
		d, err := at.request(s.cluster.web, s.rule.name, s.key)
		if err != nil && (down || m.down.Load()) {
			continue
		}
		s.add(at, envelope.Admission{Sent: sent, Done: time.Since(s.cluster.begin)}, d, err)
	}
}

// stop ends the stream and waits for its last answers.
func (s *stream) stop() {
	s.ended.Store(true)
	s.workers.Wait()
}

// waitUsed waits until the limit of each stream has been used, but for a tenth, for two seconds.
func waitUsed(streams ...*stream) {
	const window = 2
	for _, s := range streams {
		s.cluster.t.Helper()
		wait(s.cluster.t, "nine tenths of "+s.rule.name+" being used", func() bool {
			return s.admittedInLast(window*time.Second) >= window*s.rule.rate*9/10
		})
	}
}

// verify stops the stream and checks the first promise. A load that stays below the limit shows nothing. So on a slow
// machine the stream first goes on with more workers, until a request is denied.
func (s *stream) verify(fault string) {
	r := s.cluster
	r.t.Helper()
	if !s.wasDenied() {
		s.press(salvo, s.nodes...)
		wait(r.t, fault+": a denial by "+s.rule.name, s.wasDenied)
	}
	s.stop()
	s.verifyBounds(r.t, fault, s.rule, len(r.nodes), r.unmeant(), r.losses)
}

// admittedFrom are the admissions of owners that were sent after a moment.
func admittedFrom(streams []*stream, from time.Duration) (all []envelope.Admission) {
	for _, s := range streams {
		s.mu.Lock()
		all = append(all, s.parts.Owned...)
		s.mu.Unlock()
	}
	return slices.DeleteFunc(all, func(a envelope.Admission) bool { return a.Sent < from })
}

// flash is a load that begins with a full bucket, at the moment of a fault: the
// worst there is for nodes that cannot reach the owner. Begin it with an idle key.
func (r *netnsCluster) flash(keys []flashKey, p pressure, nodes ...int) (all []*stream) {
	for _, k := range keys {
		all = append(all, r.load(k.rule, k.key, p, nodes...))
	}
	return all
}

type flashKey struct {
	rule rule
	key  string
}

// idleKeys returns full, unused keys that the node owns, for all hybrid limits.
func (r *netnsCluster) idleKeys(owner int) (keys []flashKey) {
	r.t.Helper()
	for _, l := range r.rules {
		if l.mode == "auto" {
			keys = append(keys, flashKey{l, r.keyOf(l, owner)})
		}
	}
	return keys
}

func (f *flood) count(source string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sources[source]
}

// admittedInLast is how much was admitted in the time before the last answer.
func (f *flood) admittedInLast(d time.Duration) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for _, a := range f.admitted {
		if a.Done > f.last-d {
			n++
		}
	}
	return n
}
