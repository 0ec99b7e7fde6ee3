package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

func quota(perDay int64) []jatah.Limit {
	return []jatah.Limit{{Name: "quota", Rate: jatah.PerDay(perDay)}}
}

// visit sends one request for each of n users and each limit. The users take turns at the three nodes.
func (s *service) visit(prefix string, n int, cost int64) {
	for _, l := range s.limits {
		first := s.rng.IntN(3)
		for i := range n {
			s.take(s.hosts[(first+i)%3], l, fmt.Sprint(prefix, i), cost)
		}
	}
}

func TestLimitsDefinedAfterStartSurviveARollingDeployment(t *testing.T) {
	inService(t, 1, afterStart, quota(1000), func(s *service) {
		s.visit("known-", 50, 10)
		s.roll("x")
		s.visit("new-", 150, 1)
		s.visit("known-", 50, 990)
		s.visit("known-", 50, 1)
		s.check(true)
	})
}

func TestManyLimitsSurviveARollingRestart(t *testing.T) {
	var limits []jatah.Limit
	for i := range 30 {
		limits = append(limits, jatah.Limit{Name: fmt.Sprint("tenant-", i), Rate: jatah.PerDay(1000)})
	}
	for _, way := range []string{inConfig, afterOpen} {
		t.Run(way, func(t *testing.T) {
			inService(t, 1, way, limits, func(s *service) {
				s.roll("")
				s.visit("new-", 10, 1000)
				s.check(true)
			})
		})
	}
}

func TestShortPausesLeaveNewUsersTheirQuota(t *testing.T) {
	t.Parallel()
	limits := append(quota(1000), jatah.Limit{Name: "strict", Rate: jatah.PerDay(1000), Mode: jatah.Strict})
	inService(t, 1, inConfig, limits, func(s *service) {
		s.send(20 * time.Millisecond)
		s.stutter(s.hosts[1], 10)
		s.visit("late-", 100, 1000)
		s.check(false)
	})
}
