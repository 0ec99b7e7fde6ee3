package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func (p *pod) ticks() uint64 { return testnode.Internal(p.Node).Inspect().FullStats().Ticks.Count }

func (p *pod) leads() bool { return p.Inspect().Info().Leader == p.Inspect().Info().Node }

func (s *podService) leader() *pod { return s.pods()[slices.IndexFunc(s.pods(), (*pod).leads)] }

// startAsleep starts eight pods, and returns the standbys once they sleep.
func (s *podService) startAsleep() []*pod {
	s.start(8, nil)
	time.Sleep(5 * sec)
	return slices.DeleteFunc(s.pods(), func(p *pod) bool { return p.partitions() > 0 || p.leads() })
}

func TestOnlyStandbysSleep(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		standbys := s.startAsleep()
		expect.InRange(s.T, "standbys", len(standbys), 4, 5)
		before := map[*pod]uint64{}
		for _, p := range s.pods() {
			before[p] = p.ticks()
		}
		time.Sleep(4 * sec)
		for _, p := range s.pods() {
			if slices.Contains(standbys, p) {
				expect.InRange(s.T, "ticks of a standby in 4 s", p.ticks()-before[p], 10, 13)
			} else {
				expect.InRange(s.T, "ticks of an owner in 4 s", p.ticks()-before[p], 39, 41)
			}
			for _, m := range p.Inspect().Info().Members {
				expect.Equal(s.T, m.Name+" has a lease and responds", m.Leased, true)
			}
		}
	})
}

// Each pause ends at another point of the standby's sleep, or of the time in which its sessions expire.
func TestASleepingStandbyDelaysNoDelta(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		standby := s.startAsleep()[0]
		limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(10_000)}
		for _, p := range s.pods() {
			p.MustDefine(limit)
		}
		api, _ := standby.Lookup("api")
		atOwner, _ := s.owners()[0].Lookup("api")
		for pause := 5 * sec; pause < 10*sec; pause += 730 * ms {
			time.Sleep(pause)
			key := pause.String()
			api.Take(s.T.Context(), key, 1)
			for spent := int64(2); spent < 8; spent++ { // a local take does not wake the tick
				time.Sleep(170 * ms * time.Duration(spent))
				expect.Equal(s.T, key+": source", api.Take(s.T.Context(), key, 1).Source, jatah.SourceLocal)
				time.Sleep(101 * ms)
				limittest.WantLeft(s.T, atOwner, key, 10_000-spent)
			}
		}
		expect.Equal(s.T, "pauses", testnode.Internal(standby.Node).Inspect().FullStats().Pauses, 0)
	})
}

// failOver ends a pod, and returns how long it takes until all others have a view without it.
func (s *podService) failOver(victim *pod, end func(...*pod)) (took time.Duration) {
	name, began := victim.Inspect().Info().Node, time.Now()
	end(victim)
	for _, p := range s.pods() {
		for slices.Contains(testnode.Internal(p.Node).Engine().Health().Members, name) {
			time.Sleep(5 * ms)
		}
	}
	return time.Since(began)
}

// The bounds are those of a cluster in which no pod sleeps.
func TestSleepingStandbysDelayNoFailover(t *testing.T) {
	scale.SkipIfSmall(t)
	anOwner := func(s *podService) *pod { return slices.DeleteFunc(s.owners(), (*pod).leads)[0] }
	for name, c := range map[string]struct {
		victim func(*podService) *pod
		end    func(*podService, ...*pod)
		within time.Duration
	}{
		"the leader is killed":       {(*podService).leader, (*podService).kill, 600 * ms},
		"the leader's host vanishes": {(*podService).leader, (*podService).killHosts, 1200 * ms},
		"an owner is killed":         {anOwner, (*podService).kill, 500 * ms},
		"an owner's host vanishes":   {anOwner, (*podService).killHosts, 1200 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			if c.within < sec {
				testnode.NeedUDP(t, "a refused connection must prove the crash")
			}
			inService(t, func(s *podService) {
				s.startAsleep()
				time.Sleep(time.Duration(s.Random.IntN(int(1200 * ms))))
				took := s.failOver(c.victim(s), func(pods ...*pod) { c.end(s, pods...) })
				s.T.Log("took", took)
				expect.InRange(s.T, "the failover", took, 0, c.within)
				expect.Equal(s.T, "irregular decisions", s.browse("strict", 100, sleep(sec)).irregular, 0)
			})
		})
	}
}

// No request wakes a standby that is promoted in an idle cluster, but an owner needs its tick for its backups.
func TestAPromotedStandbyIsAwakeAtOnce(t *testing.T) {
	scale.SkipIfSmall(t)
	testnode.NeedUDP(t, "without proof of the crash, the silence of the owner wakes the standbys first")
	inService(t, func(s *podService) {
		standbys := s.startAsleep()
		s.kill(slices.DeleteFunc(s.owners(), (*pod).leads)[0])
		for before := map[*pod]uint64{}; ; time.Sleep(ms) {
			synctest.Wait()
			for _, p := range standbys {
				if p.partitions() > 0 {
					expect.InRange(s.T, "ticks in the millisecond of the promotion", p.ticks()-before[p], 1, 3)
					return
				}
				before[p] = p.ticks()
			}
		}
	})
}
