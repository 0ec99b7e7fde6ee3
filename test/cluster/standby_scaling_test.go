package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestFivePeersAllOwnKeys(t *testing.T) {
	inService(t, func(s *podService) {
		pods := s.start(7, nil)
		s.stop(0, pods[5:]...)
		time.Sleep(10 * sec)
		expect.Equal(s.T, "owners", len(s.owners()), 5)
	})
}

// Three servers with 27 instances need 0.7 packets for a request, and let 2.5% wait.
func TestThirtyPeersSendAtMostOnePacketPerRequest(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	testnode.NeedUDP(t, "it counts packets")
	inService(t, func(s *podService) {
		s.start(30, nil)
		s.browse("hybrid", 3000, sleep(sec))
		if got := s.browse("hybrid", 3000, sleep(4*sec)); got.packets > 1 || got.waited > 3.5 {
			s.T.Errorf("got %+v, want at most 1 packet, and 3.5%% that wait", got)
		}
	})
}

func TestAStandbyComesAndGoesWithoutMovingKeys(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		s.start(10, nil)
		s.browse("default", 1000, sleep(sec))
		var got visits
		moves := s.movesDuring(func() {
			got = s.browse("default", 1000, func() {
				added := s.add(2, nil)
				time.Sleep(sec)
				s.stop(0, added[0])
				s.killHosts(added[1])
				time.Sleep(2 * sec)
			})
		})
		if moves > 0 || got.waited > 1 || got.irregular > 0 {
			s.T.Errorf("a key has moved %.2f times, and the visitors got %+v", moves, got)
		}
	})
}

// How often keys move depends on the names and the order of the pods, which are therefore the same for every seed.
func TestADeploymentOfThirtyPeersKeepsDailyQuotas(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	inService(t, func(s *podService) {
		s.start(30, nil)
		s.expectFewOwners()
		s.spendHalf()
		var got visits
		deploy := func() { got = s.browse("hybrid", 900, func() { s.deploy(8) }) }
		s.browse("hybrid", 900, sleep(sec))
		moves := s.movesDuring(func() { s.keepSpending(deploy) })
		s.T.Logf("a key has moved %.1f times, and the visitors got %+v", moves, got)
		expect.InRange(s.T, "moves of a key", moves, 1, 2.2)
		expect.InRange(s.T, "percent that wait", got.waited, 0, 4)
		s.expectFewOwners()
		s.expectExactQuotas()
	})
}

func TestScalingToFiftyAndBackKeepsDailyQuotas(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	inService(t, func(s *podService) {
		s.start(3, nil)
		s.spendHalf()
		s.keepSpending(func() {
			for _, n := range []int{3, 6, 12, 26} {
				s.add(n, nil)
				time.Sleep(sec)
			}
			s.expectFewOwners()
			time.Sleep(2 * sec)
			for _, n := range []int{25, 15, 7} { // the oldest are the most likely to own keys
				time.Sleep(sec)
				s.stop(sec, s.pods()[:n]...)
			}
		})
		s.expectExactQuotas()
	})
}

// After a drain, the autoscaler removes the newest replica once a second.
func TestAScaleDownMovesKeysAboutOnce(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	inService(t, func(s *podService) {
		pods := s.grow(20, nil)
		s.stop(0, pods[:3]...)
		time.Sleep(6 * sec)
		moves := s.movesDuring(func() {
			for i := 19; i > 11; i-- {
				s.stop(0, pods[i])
				time.Sleep(sec)
			}
		})
		expect.InRange(s.T, "moves of a key", moves, 0, 2)
	})
}

// The keys fit into twelve replicas, but not into three.
func TestMoreKeysMakeMoreOwners(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	for name, c := range map[string]struct {
		maxKeys, maxMemory int
		bounded            int // pods, oldest first
		flood              flood
	}{
		"MaxKeys":             {maxKeys: 1000, bounded: 12, flood: flood{7000, 1, 1}},
		"MaxMemory":           {maxMemory: 8 << 20, bounded: 12, flood: flood{45_000, 200, 10}},
		"MaxKeys of one peer": {maxKeys: 1000, bounded: 1, flood: flood{7000, 1, 1}},
		"MaxMemory of one":    {maxMemory: 8 << 20, bounded: 1, flood: flood{45_000, 400, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(s *podService) {
				s.grow(12, func(i int, cfg *jatah.Config) {
					if i < c.bounded {
						cfg.MaxKeys, cfg.MaxMemory = c.maxKeys, int64(c.maxMemory)
					}
				})
				s.expectFewOwners()
				s.expectAdmitted(c.flood, 1)
			})
		})
	}
}

// Three owners would be full within 0.15 s or less, which is before their next renewal.
func TestASuddenFloodThatFitsIsAdmitted(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, perMillisecond := range []int{20, 50} {
		t.Run(fmt.Sprint(perMillisecond), func(t *testing.T) {
			inService(t, func(s *podService) {
				s.start(12, func(_ int, cfg *jatah.Config) { cfg.MaxKeys = 1000 })
				s.expectAdmitted(flood{7000, 1, perMillisecond}, 1)
			})
		})
	}
}

// A query with Above has no second page, so the owners must fill the first.
func TestTheListOfCustomersNearTheirQuotaIsWhole(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	inService(t, func(s *podService) {
		pods := s.start(20, nil)
		s.expectAdmitted(flood{900, 1, 5}, podQuota*95/100)
		page, err := pods[0].Inspect().Keys(s.T.Context(), inspect.KeysQuery{Limit: "daily", Count: 1000, Above: 80})
		expect.Is(s.T, "Keys", err, nil)
		expect.Equal(s.T, "keys", len(page.Keys), 900)
	})
}
