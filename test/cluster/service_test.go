package clustertest

import (
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The ways in which a service defines its limits.
const (
	inConfig   = "in Config"
	afterOpen  = "after Open"
	afterStart = "after Start"
)

// service is a program that embeds a node on each host.
type service struct {
	*bubble
	*users
	way string
}

// inService runs f with three instances of a service.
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
		b.add(3)
		atOnce(b.hosts, s.deploy)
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
		time.Sleep(20 * time.Millisecond) // the handoffs come first
	case afterStart:
		_ = testnode.WaitDecides(s.t.Context(), n)
	}
	if s.way != inConfig {
		for _, l := range s.limits {
			s.define(h, l.def)
		}
	}
	_ = testnode.WaitDecides(s.t.Context(), n)
}

func (s *service) define(h *host, l jatah.Limit) {
	if _, err := testnode.Define(h.node(), l); err != nil {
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
