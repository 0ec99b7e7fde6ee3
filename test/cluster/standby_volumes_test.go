package cluster_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// This file has services whose pods have state directories. The pods of all other tests have the StateDir "none".

// volumesIn gives the pods the names and the volumes of a StatefulSet.
func volumesIn(dir string) setup {
	return func(i int, cfg *jatah.Config) {
		cfg.Node, cfg.StateDir = fmt.Sprint("pod-", i), filepath.Join(dir, fmt.Sprint(i))
	}
}

// from sets up the pods of a group like those from an ordinal on.
func (with setup) from(ordinal int) setup {
	return func(i int, cfg *jatah.Config) { with(ordinal+i, cfg) }
}

// onlyFirst sets up n pods, and leaves the others as they are, as in the middle of a deployment that adds volumes.
func (with setup) onlyFirst(n int) setup {
	return func(i int, cfg *jatah.Config) {
		if i < n {
			with(i, cfg)
		}
	}
}

// A StatefulSet is updated from its highest ordinal down, so its oldest pods are those that a scale-down removes.
func TestARestartWithFewerReplicasAfterAnUpdateKeepsMostUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	withVolume := volumesIn(t.TempDir())
	inService(t, func(s *podService) {
		for i, p := range slices.Backward(s.start(9, withVolume)) {
			s.stop(0, p)
			s.add(1, withVolume.from(i))
		}
		time.Sleep(settled)
		expect.Equal(s.T, "owners", len(s.owners()), 9)
		s.spendHalf()
		s.stop(0, s.pods()...)
		s.start(5, withVolume)
		// Both copies of a sixth of the keys are on the four missing volumes.
		expect.InRange(s.T, "lost quotas", s.lostQuotas(), 0, bookedCustomers/3)
	})
}

// A StatefulSet has grown to 12 pods, and the host of the first three was drained. All stop cleanly, and 9 start.
func TestARestartWithFewerReplicasKeepsMostUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	withVolume := volumesIn(t.TempDir())
	inService(t, func(s *podService) {
		old := s.grow(12, withVolume)
		s.spendHalf()
		s.stop(100*ms, old[:3]...)
		s.start(3, withVolume)
		s.stop(0, s.pods()...)
		time.Sleep(10 * sec)
		s.start(9, withVolume)
		s.expectMostUsageKept()
	})
}

// The other six are a majority of Expect, so they serve without the oldest three.
func TestARestartWithThreeLatePodsKeepsMostUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	withVolume := volumesIn(t.TempDir())
	var ofNine setup = func(i int, cfg *jatah.Config) {
		withVolume(i, cfg)
		cfg.Expect = 9
	}
	inService(t, func(s *podService) {
		s.start(9, ofNine)
		s.spendHalf()
		s.stop(0, s.pods()...)
		s.start(6, ofNine.from(3))
		// Both copies of a twelfth of the keys are on the three missing volumes.
		expect.InRange(s.T, "lost quotas", s.lostQuotas(), 0, bookedCustomers/5)
	})
}

// Unless the peers stop at once, the partitions move on meanwhile, and may end up in the file of the last one.
func TestARestartOfAllKeepsUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	for _, within := range []time.Duration{0, 20 * ms, 300 * ms} {
		t.Run(within.String(), func(t *testing.T) {
			withVolume := volumesIn(t.TempDir())
			inService(t, func(s *podService) {
				pods := s.grow(9, withVolume)
				s.spendHalf()
				s.stop(within, pods...)
				time.Sleep(10 * sec)
				s.start(9, withVolume)
				s.expectExactQuotas()
			})
		})
	}
}

// In a small fleet, peers without a volume own keys too. One deployment that gives each a volume saves those keys.
func TestAddingTheMissingVolumesKeepsAllUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	for _, size := range []int{5, 7} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withVolume := volumesIn(t.TempDir())
			inService(t, func(s *podService) {
				pods := s.start(size, withVolume.onlyFirst(3))
				s.spendHalf()
				for i := 3; i < size; i++ {
					s.stop(0, pods[i])
					s.add(1, withVolume.from(i))
				}
				s.stop(0, s.pods()...)
				s.start(size, withVolume)
				s.expectExactQuotas()
			})
		})
	}
}

// Each key is on two of three owners, so one volume saves two thirds, and two save all.
func TestAFewVolumesKeepUsageWhileTheOthersStandBy(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	const customers = 260 // among fewer, chance would decide whether a third stays below 40%
	for volumes, mostLost := range map[int]int{1: customers * 40 / 100, 2: 0, 3: 0} {
		t.Run(fmt.Sprint(volumes), func(t *testing.T) {
			withVolume := volumesIn(t.TempDir()).onlyFirst(volumes)
			inService(t, func(s *podService) {
				s.admitted = make([]atomic.Int64, customers)
				s.start(12, withVolume)
				expect.Equal(s.T, "owners", len(s.owners()), 3)
				s.spendHalf()
				s.stop(0, s.pods()...)
				s.start(12, withVolume)
				expect.InRange(s.T, "lost quotas", s.lostQuotas(), 0, mostLost)
			})
		})
	}
}

// The only three peers with a volume run in one zone, which vanishes.
func TestVolumesInOneZoneDoNotHoldBothCopies(t *testing.T) {
	scale.SkipIfSmall(t)
	withVolume := volumesIn(t.TempDir()).onlyFirst(3)
	inService(t, func(s *podService) {
		pods := s.start(9, func(i int, cfg *jatah.Config) {
			withVolume(i, cfg)
			cfg.Zone = fmt.Sprint("zone-", i/3)
		})
		time.Sleep(settled)
		expect.Equal(s.T, "owners", len(s.owners()), 4)
		expect.Equal(s.T, "moves of a key at rest", s.movesDuring(sleep(settled)), 0)
		s.spendHalf()
		s.killHosts(pods[:3]...)
		time.Sleep(6 * sec)
		s.expectExactQuotas()
	})
}

// Owners that never stand by must call for help as quickly as others.
func TestASuddenFloodIsAdmittedIfTheOwnersHaveVolumes(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, perMillisecond := range []int{20, 50} {
		t.Run(fmt.Sprint(perMillisecond), func(t *testing.T) {
			withVolume := volumesIn(t.TempDir()).onlyFirst(3)
			inService(t, func(s *podService) {
				s.start(12, func(i int, cfg *jatah.Config) {
					withVolume(i, cfg)
					cfg.MaxKeys = 1000
				})
				s.expectAdmitted(flood{7000, 1, perMillisecond}, 1)
			})
		})
	}
}
