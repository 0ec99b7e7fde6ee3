package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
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

// Four requests at different nodes use the whole budget. The fifth has to wait a quarter of a day.
func TestLargeRequestsThatFitPassAtAnyNode(t *testing.T) {
	inService(t, 1, inConfig, quota(20000), func(s *service) {
		for user := range 9 {
			for i := range 5 {
				body := fmt.Sprintf(`{"limit":"quota","key":"u%d","cost":5000}`, user)
				r := httptest.NewRequestWithContext(s.t.Context(), "POST", "/v1/take", strings.NewReader(body))
				w := httptest.NewRecorder()
				httpapi.New(s.hosts[i%3].node(), httpapi.Config{}).ServeHTTP(w, r)
				wait, _ := strconv.Atoi(w.Header().Get("Retry-After"))
				if i < 4 && w.Code != http.StatusOK || i == 4 && (wait < 6*3600-3 || wait > 6*3600+1) {
					s.t.Errorf("user %d, request %d: status %d, Retry-After %d", user, i+1, w.Code, wait)
				}
				time.Sleep(time.Duration(user%3) * 250 * time.Millisecond)
			}
		}
	})
}

func TestRestartsInGoodOrderCostNoQuota(t *testing.T) {
	inService(t, 1, inConfig, quota(1000), func(s *service) {
		for _, h := range s.up() {
			s.visit("u", 50, 1)
			s.visit("u", 50, 1)
			h.leave()
			s.deploy(h)
		}
		s.visit("u", 50, 994)
		s.visit("u", 50, 1)
		s.check(true)
	})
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

// A user moves from one node to another. The whole quota passes, and only then the wait is the rest of the day.
func TestRetryAfterIsTrue(t *testing.T) {
	limits := []jatah.Limit{{Name: "quota", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow}}
	inService(t, 1, inConfig, limits, func(s *service) {
		first, _ := s.hosts[1].node().Lookup("quota")
		second, _ := s.hosts[2].node().Lookup("quota")
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		for key, take := range map[string]func(string) jatah.Decision{
			"Take": func(key string) jatah.Decision { return second.Take(ctx, key, 1) },
			"Wait": func(key string) jatah.Decision { d := second.Wait(ctx, key, 1); return d },
		} {
			passed := 0
			for passed < 500 && first.Take(ctx, key, 1).OK {
				passed++
			}
			time.Sleep(300 * time.Millisecond)
			d := take(key)
			for ; d.OK && passed <= 1000; d = take(key) {
				passed++
			}
			rest := 24*time.Hour - s.now() // a bubble begins at midnight
			if passed != 1000 || (d.RetryAfter-rest).Abs() > 200*time.Millisecond ||
				errors.Is(d.Err, jatah.ErrDeadline) != (key == "Wait") {
				s.t.Errorf("%s: %d passed, then %+v; the day ends in %v", key, passed, d, rest)
			}
		}
	})
}
