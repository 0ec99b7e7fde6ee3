package clustertest

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/longer"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The ways in which a service defines its limits.
const (
	inConfig   = "in Config"
	afterOpen  = "after Open"
	afterStart = "after Start"
	published  = "published"
	onSome     = "on some nodes" // every second host defines them only at the end
)

// service is a program that embeds a node on each host.
type service struct {
	*bubble
	*users
	way string
}

// inService runs f with three instances of a service, and two spare hosts.
func inService(t *testing.T, seed uint64, way string, limits []jatah.Limit, f func(s *service)) {
	t.Helper()
	inBubble(t, seed, jatah.Limit{Name: "unused", Rate: jatah.PerSecond(1)}, 0, func(b *bubble) {
		s := &service{bubble: b, users: b.users(limits...), way: way}
		b.tune = func(c *jatah.Config) {
			if way == inConfig {
				s.configure(c)
			}
			if up := b.up(); len(up) > 0 { // like a DNS name that lists the running instances
				c.Join = []string{up[0].addr}
			}
		}
		b.add(5)
		atOnce(b.hosts[:3], s.deploy)
		if way == published {
			for _, l := range limits {
				s.defineEverywhere(l)
			}
		}
		f(s)
	})
}

func atOnce(hosts []*host, f func(*host)) {
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() { f(h) })
	}
	wg.Wait()
}

// deploy starts an instance, and returns when it is ready.
func (s *service) deploy(h *host) {
	n := h.open().node
	switch s.way {
	case afterOpen:
		time.Sleep(20 * time.Millisecond) // the hand-offs come first
	case afterStart:
		_ = testnode.WaitDecides(s.t.Context(), n)
	}
	if s.way != inConfig && s.way != published {
		for _, l := range s.limits {
			s.define(h, l.def)
		}
	}
	_ = testnode.WaitDecides(s.t.Context(), n)
}

func (s *service) define(h *host, l jatah.Limit) {
	if s.way == onSome && slices.Index(s.hosts, h)%2 == 1 {
		return
	}
	if _, err := h.node().Limit(l); err != nil {
		s.t.Error(err)
	}
}

func (s *service) defineEverywhere(l jatah.Limit) {
	if s.way != published {
		atOnce(s.up(), func(h *host) { s.define(h, l) })
	} else if _, err := s.up()[0].node().Publish(s.t.Context(), l); err != nil {
		s.t.Error(err)
	}
}

// roll replaces each instance in turn. The new one has the old name with the suffix.
func (s *service) roll(suffix string) {
	for _, h := range s.up() {
		s.t.Logf("after %v: %s restarts", s.now(), h.name)
		h.leave()
		h.name += suffix
		s.deploy(h)
	}
}

// stutter pauses a host for half a second, again and again.
func (s *service) stutter(h *host, times int) {
	for range times {
		s.t.Logf("after %v: %s pauses", s.now(), h.name)
		h.pause()
		time.Sleep(500 * time.Millisecond)
		s.mu.Lock()
		s.users.paused += 500 * time.Millisecond
		s.mu.Unlock()
		h.resume()
		time.Sleep(time.Duration(500+s.rng.IntN(3000)) * time.Millisecond)
	}
}

// plannedChange makes one change at random. At least two instances stay.
func (s *service) plannedChange() {
	up := s.up()
	down := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return slices.Contains(up, h) })
	s.rng.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
	switch kind, n := s.rng.IntN(5), 1+s.rng.IntN(2); {
	case kind == 0:
		s.roll([]string{"", "x"}[n-1])
	case kind == 1:
		rate := jatah.PerDay([]int64{300, 600, 2000}[s.rng.IntN(3)])
		s.t.Logf("after %v: the daily limits become %v", s.now(), rate)
		for _, l := range s.limits {
			if l.def.Rate.Per == rate.Per {
				s.change(l, rate, s.defineEverywhere)
			}
		}
	case len(down) < n || kind == 2 && len(up)-n >= 2:
		s.t.Logf("after %v: %d of %d leave", s.now(), n, len(up))
		atOnce(up[:n], (*host).leave)
	default:
		s.t.Logf("after %v: %d join %d", s.now(), n, len(up))
		atOnce(down[:n], s.deploy)
	}
}

// Both promises hold through planned changes. Every third schedule also has short pauses, which may cause an excess.
func TestNobodyInnocentIsRefused(t *testing.T) {
	day := jatah.PerDay(1000)
	limits := []jatah.Limit{
		{Name: "hybrid", Rate: day},
		{Name: "strict", Rate: day, Mode: jatah.Strict},
		{Name: "fixed", Rate: day, Algorithm: jatah.FixedWindow},
		{Name: "sliding", Rate: day, Algorithm: jatah.SlidingWindow},
		{Name: "log", Rate: day, Algorithm: jatah.SlidingLog},
		{Name: "plans", Rate: day, Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerDay(3000)}}},
		{Name: "fast", Rate: jatah.PerSecond(20)},
	}
	for i := range max(5, count(5)*5/6) {
		seed := *firstSeed + i
		way, planned := []string{onSome, inConfig, afterOpen, afterStart, published}[seed%5], seed%3 != 0
		t.Run(fmt.Sprintf("seed %d, limits %s", seed, way), func(t *testing.T) {
			longer.Unless(t, i < 2)
			inService(t, seed, way, limits, func(s *service) {
				s.send(4*time.Millisecond, true)
				for range 5 {
					time.Sleep(time.Duration(s.rng.IntN(3000)) * time.Millisecond)
					if s.plannedChange(); !planned {
						s.stutter(s.up()[s.rng.IntN(len(s.up()))], s.rng.IntN(3))
					}
				}
				if way == onSome {
					s.way = afterStart
					for _, l := range s.limits {
						s.defineEverywhere(l.def)
					}
				}
				time.Sleep(4 * time.Second)
				s.check(planned)
			})
		})
	}
}
