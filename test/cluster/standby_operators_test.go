package cluster_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/contrib/metrics"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/ring"
)

// This file has what operators see of standbys.

// samples returns the values of a metric, by their labels.
func (p *pod) samples(name string) map[string]float64 {
	all := metrics.Of(p.Node)
	values := map[string]float64{}
	for _, s := range all[slices.IndexFunc(all, func(m metrics.Metric) bool { return m.Prometheus == name })].Samples {
		values[strings.Join(s.Labels, ",")] = s.Value
	}
	return values
}

func (s *podService) expectNoFindings() {
	s.T.Helper()
	for _, p := range s.pods() {
		diagnosis, err := p.Inspect().Doctor(s.T.Context())
		if err != nil || len(unexpected(diagnosis.Findings)) > 0 || len(diagnosis.Answered) != len(s.pods()) {
			s.T.Fatalf("the doctor at %s: %+v, %v", p.Name(), diagnosis, err)
		}
	}
}

func (s *podService) droppedPackets() (sum float64) {
	for _, p := range s.pods() {
		for _, n := range p.samples("packets_dropped_total") {
			sum += n
		}
	}
	return sum
}

// expectNoAlerts checks the metrics by which the shipped alerts judge the membership.
func (s *podService) expectNoAlerts() {
	s.T.Helper()
	size, leaders := float64(len(s.pods())), 0.0
	for _, p := range s.pods() {
		for name, want := range map[string]float64{"ready": 1, "leased": 1, "is_instance": 0, "members_counted": size,
			"members_unresponsive": 0, "lease_lapses_total": 0, "partitions_under_replicated": 0, "partitions_lost": 0,
			"unavailable_total": 0, "pauses_total": 0} {
			expect.Equal(s.T, name+" at "+p.Name(), p.samples(name)[""], want)
		}
		expect.Equal(s.T, "members at "+p.Name(), p.samples("members"), map[string]float64{"alive": size, "failed": 0})
		expect.Equal(s.T, "late handoffs at "+p.Name(), p.samples("handoffs_total")["lost"], 0)
		leaders += p.samples("leader")[""]
	}
	expect.Equal(s.T, "leaders", leaders, 1)
}

// expectOwnersShown checks that each report of each pod names the same owners.
func (s *podService) expectOwnersShown() {
	s.T.Helper()
	var owners []string
	owned := 0.0
	for _, p := range s.pods() {
		if n := p.samples("partitions_owned")[""]; n > 0 {
			owners, owned = append(owners, p.Name()), owned+n
		}
	}
	slices.Sort(owners)
	expect.Equal(s.T, "owned partitions", owned, ring.DefaultPartitions)
	if len(owners) != 3 {
		s.T.Fatalf("the owners are %v, want three", owners)
	}
	for _, p := range s.pods() {
		ages := p.samples("member_answer_age_seconds")
		for _, m := range p.Inspect().Info().Members {
			what, owns := m.Name+" at "+p.Name(), slices.Contains(owners, m.Name)
			_, hasAge := ages[m.Name]
			expect.Equal(s.T, what+" is a standby", m.IsStandby(), !owns)
			expect.Equal(s.T, what+" has a lease", m.Leased, true)
			expect.Equal(s.T, what+" has an age", hasAge, owns && !m.Self)
			expect.InRange(s.T, what+": time since contact", m.SinceContact, 0, 3*sec)
		}
		views := slices.DeleteFunc(p.Inspect().Events(0), func(e inspect.Event) bool {
			return e.Kind != inspect.EventMembership
		})
		want := fmt.Sprintf("the keys are spread over %s, %s and %s", owners[0], owners[1], owners[2])
		expect.Equal(s.T, "last view at "+p.Name(), views[len(views)-1].Text, want)
	}
}

func TestTwelveHealthyPeersAlarmNobody(t *testing.T) {
	scale.SkipIfQuick(t)
	for name, zones := range map[string][]string{"no zones": {""}, "three zones": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(s *podService) {
				var log testlog.Log
				s.grow(12, func(i int, cfg *jatah.Config) { cfg.Zone, cfg.Logger = zones[i%len(zones)], log.Logger() })
				dropped := s.droppedPackets() // the first packets of a new member may overtake the gossip about it
				s.browse("default", 50, sleep(5*sec))
				time.Sleep(10 * sec) // in which standbys send each other no heartbeats
				s.expectOwnersShown()
				s.expectNoAlerts()
				expect.Equal(s.T, "dropped packets", s.droppedPackets(), dropped)
				s.expectNoFindings()
				expect.Equal(s.T, "warnings", log.Find(slog.LevelWarn), nil)
			})
		})
	}
}

// Standbys measure the round trips to each other only when they meet, which may be while a replica is slow.
func TestTheDoctorForgetsASlowStart(t *testing.T) {
	scale.SkipIfQuick(t)
	inService(t, func(s *podService) {
		s.start(8, nil)
		s.SetDelay(10*ms, 10*ms)
		s.start(1, nil)
		s.SetDelay(ms/2, ms/2)
		time.Sleep(time.Minute)
		s.expectNoFindings()
	})
}
