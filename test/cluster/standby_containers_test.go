package cluster_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This file has pods with default settings, whose containers have a memory limit.

// tiny is the MiB of a container that gets the smallest bound, which is 8 MiB.
const tiny = 24

// container is the transport of a pod that has a memory limit.
type container struct {
	*simnet.Transport
	mib int64
}

func (c container) MemoryLimit() int64 { return c.mib << 20 }

// inContainers is inService for a test that calls addContainer.
func inContainers(t *testing.T, test func(*podService)) {
	testnode.NeedUDP(t, "the transport that drops datagrams hides the container")
	inService(t, test)
}

// addContainer adds a pod that has a memory limit.
func (s *podService) addContainer(mib int64, with setup) *pod {
	transport := testnode.Transport(s.T, s.Net, testnode.Addr(len(s.started)+1))
	return s.add(1, func(i int, cfg *jatah.Config) {
		cfg.Transport = container{transport, mib}
		if with != nil {
			with(i, cfg)
		}
	})[0]
}

func longKey(i int) string { return fmt.Sprintf("%01000d", i) }

// manyKeys is how many long keys take more than twice the bound of a tiny container.
const manyKeys = 17_000

// storeManyKeys takes a token of each, and returns how many did not fit.
func (s *podService) storeManyKeys() (overflows int) {
	for i := range manyKeys {
		if errors.Is(s.take("daily", longKey(i), 1).Err, jatah.ErrOverflow) {
			overflows++
		}
	}
	return overflows
}

func (s *podService) expectManyKeysKept() {
	s.T.Helper()
	daily, _ := s.pods()[0].Lookup("daily")
	for i := 0; i < manyKeys; i += 20 {
		if state, err := daily.Peek(s.T.Context(), longKey(i)); state.Spent != 1 {
			s.T.Fatalf("key %d has spent %d tokens, want 1: %v", i, state.Spent, err)
		}
	}
}

func TestOperatorsSeeTheBoundOfASmallContainer(t *testing.T) {
	scale.SkipIfQuick(t)
	inContainers(t, func(s *podService) {
		var log testlog.Log
		p := s.addContainer(tiny, func(_ int, cfg *jatah.Config) { cfg.Logger = log.Logger() })
		expect.Equal(s.T, "lines with the bound", log.Count(slog.LevelInfo, fmt.Sprint("max_memory=", 8<<20)), 1)
		expect.Equal(s.T, "the metric", p.samples("memory_limit_bytes")[""], 8<<20)
		expect.InRange(s.T, "keys that do not fit", s.storeManyKeys(), manyKeys/2, manyKeys*3/4)
		diagnosis, err := p.Inspect().Doctor(s.T.Context())
		if err != nil || len(diagnosis.Findings) == 0 || diagnosis.Findings[0].Check != "memory" {
			s.T.Errorf("the doctor finds %+v, want the full memory: %v", diagnosis.Findings, err)
		}
	})
}

// The guide gives the default a container of 710 MiB, and promises that MaxKeys alone has its effect.
func TestWhoFollowedTheGuideKeepsTheirRoom(t *testing.T) {
	inContainers(t, func(s *podService) {
		p := s.addContainer(710, nil)
		expect.Equal(s.T, "the default", p.Inspect().Stats().Memory.Limit, 448<<20)
		p = s.addContainer(1024, func(_ int, cfg *jatah.Config) { cfg.MaxKeys = 2_400_000 })
		expect.Equal(s.T, "the bound with twice the keys", p.Inspect().Stats().Memory.Limit, 896<<20)
	})
}

func TestAStateFileLoadsWholeInASmallContainer(t *testing.T) {
	scale.SkipIfSmall(t)
	withVolume := volumesIn(t.TempDir())
	inContainers(t, func(s *podService) {
		large := s.add(1, withVolume)
		expect.Equal(s.T, "overflows", s.storeManyKeys(), 0)
		s.stop(0, large...)
		s.addContainer(tiny, withVolume)
		s.expectManyKeysKept()
	})
}

func TestASmallContainerTakesOverFromALargeOne(t *testing.T) {
	scale.SkipIfSmall(t)
	for name, with := range map[string]setup{"without volumes": nil, "with volumes": volumesIn(t.TempDir())} {
		t.Run(name, func(t *testing.T) {
			inContainers(t, func(s *podService) {
				large := s.add(1, with)
				expect.Equal(s.T, "overflows", s.storeManyKeys(), 0)
				if with != nil {
					with = with.from(1)
				}
				s.addContainer(tiny, with)
				s.stop(0, large...)
				s.expectManyKeysKept()
			})
		})
	}
}

// Denied keys stay in the history for a day, long after they have refilled. They must leave room for new users.
func TestOldDenialsDoNotFillASmallContainer(t *testing.T) {
	scale.SkipIfSmall(t)
	inContainers(t, func(s *podService) {
		p := s.addContainer(tiny, nil)
		once := p.MustDefine(jatah.Limit{Name: "once", Rate: jatah.PerSecond(1)})
		for user := range 30_000 {
			if d := once.Take(s.T.Context(), fmt.Sprint(user), 1); !d.OK {
				s.T.Fatalf("user %d gets %v; the memory is %+v", user, d, p.Inspect().Stats().Memory)
			}
			once.Take(s.T.Context(), fmt.Sprint(user), 1)
			if user%500 == 0 {
				time.Sleep(sec)
			}
		}
	})
}

// Each quota that comes with a request takes over 2 KiB of a cache, which is far more than its key.
func TestQuotasOfRequestsDoNotFillASmallContainer(t *testing.T) {
	scale.SkipIfSmall(t)
	inContainers(t, func(s *podService) {
		p := s.addContainer(tiny, nil)
		daily, _ := p.Lookup("daily")
		for customer := range int64(5000) {
			own := limittest.With(s.T, daily, jatah.Quota{Rate: jatah.PerDay(1000 + customer)})
			if d := own.Take(s.T.Context(), fmt.Sprint(customer), 1); !d.OK {
				s.T.Fatalf("customer %d gets %v; the memory is %+v", customer, d, p.Inspect().Stats().Memory)
			}
		}
	})
}

// An override takes about 1 KiB. Those of the operator's customers must not use up the room for their keys.
func TestOverridesDoNotFillASmallContainer(t *testing.T) {
	scale.SkipIfSmall(t)
	inContainers(t, func(s *podService) {
		p := s.addContainer(tiny, nil)
		for customer := range 9000 {
			o := jatah.Override{Key: fmt.Sprint(customer), Rate: jatah.PerDay(1000)}
			expect.Is(s.T, "SetOverride", p.SetOverride(s.T.Context(), "daily", o), nil)
		}
		expect.Equal(s.T, "a customer's first request", s.take("daily", 0, 1).OK, true)
		used := 0.0
		for _, bytes := range p.samples("memory_bytes") {
			used += bytes
		}
		expect.InRange(s.T, "free bytes by the metrics", p.samples("memory_limit_bytes")[""]-used, 7<<20, 8<<20)
	})
}
