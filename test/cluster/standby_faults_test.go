package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestAllOwnersStopTogether(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, within := range scale.Rows(1, 0, sec) {
		t.Run(within.String(), func(t *testing.T) {
			inService(t, func(s *podService) {
				s.start(12, nil)
				s.expectFewOwners()
				s.spendHalf()
				s.keepSpending(func() { s.stop(within, s.owners()...) })
				s.expectFewOwners()
				s.expectExactQuotas()
			})
		})
	}
}

// Their counts are lost, but the others must not wait for the grace period.
func TestTheClusterOutlivesTheHostsOfAllOwners(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		s.start(12, nil)
		s.expectFewOwners()
		s.killHosts(s.owners()...)
		time.Sleep(3 * sec)
		s.expectFewOwners()
		expect.Equal(s.T, "irregular decisions", s.browse("strict", 100, sleep(sec)).irregular, 0)
	})
}

// The hosts of the newest pods vanish, as a pool of spot instances does. The others still have a majority.
func TestTheLossOfFourStandbysOfNineCostsNoToken(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		s.start(9, nil)
		s.spendHalf()
		standbys := slices.DeleteFunc(s.pods(), func(p *pod) bool { return p.partitions() > 0 })
		s.killHosts(standbys[len(standbys)-4:]...)
		time.Sleep(10 * sec)
		s.expectExactQuotas()
	})
}

// The first pods have founded the cluster. It would end with them if standbys had no votes.
func TestTheClusterOutlivesTheHostsOfItsFirstThreePods(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		s.killHosts(s.grow(9, nil)[:3]...)
		time.Sleep(5 * sec)
		expect.Equal(s.T, "irregular decisions", s.browse("strict", 100, sleep(sec)).irregular, 0)
	})
}

// The first replicas are all in one zone.
func TestDailyQuotasSurviveAZone(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	inService(t, func(s *podService) {
		first := s.start(5, func(_ int, cfg *jatah.Config) { cfg.Zone = "a" })
		s.add(10, func(i int, cfg *jatah.Config) { cfg.Zone = []string{"b", "c"}[i/5] })
		time.Sleep(10 * sec)
		s.expectFewOwners()
		s.spendHalf()
		s.killHosts(first...)
		time.Sleep(3 * sec)
		s.expectFewOwners()
		s.expectExactQuotas()
	})
}

// The newest pods often fail together. They must not have become the owners by then.
func TestTheNewestPodsTakeLittleUsageWithThem(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	for name, c := range map[string]struct {
		pods int
		play func(s *podService, old []*pod)
	}{
		// Kubernetes starts half as many pods again, and stops the oldest quarter. The new pods never get ready.
		"a release that crashes in a loop": {12, func(s *podService, old []*pod) {
			faulty := s.launch(6, nil)
			time.Sleep(4 * sec)
			s.stop(100*ms, old[:3]...)
			time.Sleep(3 * sec)
			s.kill(faulty...)
		}},
		"a release that crashes after three steps": {12, func(s *podService, old []*pod) {
			var faulty []*pod
			for _, p := range old[:3] {
				faulty = append(faulty, s.add(1, nil)...)
				time.Sleep(5 * sec)
				s.stop(0, p)
			}
			time.Sleep(3 * sec)
			s.kill(faulty...)
		}},
		"a spot host that vanishes after a drain": {15, func(s *podService, old []*pod) {
			spot := s.start(3, nil)
			s.stop(100*ms, old[:3]...)
			s.start(3, nil)
			time.Sleep(61 * sec)
			s.killHosts(spot...)
		}},
		"short jobs": {12, runJobs},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(s *podService) {
				old := s.grow(c.pods, nil)
				s.spendHalf()
				c.play(s, old)
				time.Sleep(5 * sec)
				s.expectMostUsageKept()
			})
		})
	}
}

// runJobs runs jobs of 10 s beside the replicas, evicts three replicas one by one, and then kills the jobs.
func runJobs(s *podService, replicas []*pod) {
	var jobs []*pod
	run := func(n int) {
		for range n {
			if jobs = append(jobs, s.launch(1, nil)...); len(jobs) > 5 {
				s.stop(0, jobs[0])
				jobs = jobs[1:]
			}
			time.Sleep(2 * sec)
		}
	}
	run(5)
	for _, p := range replicas[:3] {
		s.stop(0, p)
		s.add(1, nil)
		run(3)
	}
	run(5)
	expect.InRange(s.T, "moves of a key in ten jobs", s.movesDuring(func() { run(10) }), 0, 2.5)
	s.kill(jobs...)
}
