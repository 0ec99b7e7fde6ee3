package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This follows "When you need servers" in docs/how-to/embed-in-production.md, and then goes the same way back.
// The balancer never lists a peer, so an instance reaches the keys of the remaining peers only through a server.
func TestMovingFromEqualPeersLosesNoUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	simulate(t, func(t *testing.T) {
		s, size := newShop(t, false), scale.Pick(3, 8)
		s.quotas = []string{"daily", "local-daily"}
		const firstPeer, firstInstance = 4, 20
		everyone := testnode.Addrs(3 + size)
		peers := testnode.Hosts(firstPeer, firstPeer+size-1)
		s.StartAll(s.statefulConfig(everyone[3:]), peers...)
		s.Serve(peers...)
		s.during("equal peers", func() { time.Sleep(2 * time.Second) })

		step := func(name string, stateful int, change func()) {
			_, byFallback := s.during(name, change)
			expect.Equal(t, name+": percent by fallback", byFallback, 0)
			expect.Equal(t, name+": miscounted tokens", s.miscounted(), 0)
			members := testnode.Internal(s.Node(s.Serving()[0])).Engine().Health().Members
			expect.Equal(t, name+": stateful members", len(members), stateful)
		}
		step("the servers join", 3+size, func() { s.startServers(everyone, 1, 2, 3) })
		step("the application dials them", 3, func() { s.roll(firstInstance, s.instanceConfig) })
		step("the application joins them again", 3+size, func() {
			s.roll(firstPeer, func(int) testnode.Config { return s.statefulConfig(everyone) })
		})
		step("the servers leave", size, func() {
			for host := 1; host <= 3; host++ {
				s.stop(host)
			}
		})
	})
}

// roll is a rolling update of the application: it starts one new process, and then shuts an old one down.
func (s *shop) roll(firstHost int, config func(host int) testnode.Config) {
	old := s.Serving()
	s.Deploy(testnode.Rollout{Old: old, Stop: func(wave []int) { s.stop(wave[0]) }, Start: func(wave []int) {
		host := firstHost + slices.Index(old, wave[0])
		s.serve(host, config(host))
	}})
}
