package cluster_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// This file has services whose pods share machines, and name them as their zones.

// onMachines spreads the pods over n machines, whose names are as long as Kubernetes allows and differ only at the end.
func onMachines(n int) setup {
	return func(i int, cfg *jatah.Config) { cfg.Zone = fmt.Sprintf("%0253d", i%n) }
}

func TestTheMinimalManifestSurvivesAMachine(t *testing.T) {
	scale.SkipIfSmall(t)
	manifest, err := os.ReadFile("../../deploy/kubernetes/peers-minimal.yaml")
	expect.Is(t, "reading the manifest", err, nil)
	const zone = `{name: JATAH_CLUSTER_ZONE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}`
	if !strings.Contains(string(manifest), zone) {
		t.Fatal("the pods of the manifest do not name their machines")
	}
	for _, c := range scale.Rows(1, []struct {
		pods, machines, fails int
		failover              time.Duration
	}{
		{6, 3, 1, 5 * sec}, {6, 3, 0, 5 * sec}, {8, 3, 2, 5 * sec},
		{4, 2, 1, 80 * sec}, // the rest may have no majority, and then waits through the grace period
	}...) {
		t.Run(fmt.Sprintf("%d pods, machine %d of %d", c.pods, c.fails, c.machines), func(t *testing.T) {
			inService(t, func(s *podService) {
				pods := s.start(c.pods, onMachines(c.machines))
				s.spendHalf()
				s.killHosts(slices.DeleteFunc(pods, func(p *pod) bool { return (p.host-1)%c.machines != c.fails })...)
				time.Sleep(c.failover)
				s.expectExactQuotas()
			})
		})
	}
}

func TestOnlyALongZoneIsShortened(t *testing.T) {
	shown := map[string]string{
		strings.Repeat("a", 64):  strings.Repeat("a", 64),
		strings.Repeat("a", 65):  strings.Repeat("a", 47) + "-635361c48bb9eab1",
		strings.Repeat("é", 126): strings.Repeat("é", 23) + "-aa86acc8d5f4d890",
	}
	inService(t, func(s *podService) {
		for zone, want := range shown {
			p := s.add(1, func(_ int, cfg *jatah.Config) { cfg.Zone = zone })[0]
			members := s.pods()[0].Inspect().Info().Members
			i := slices.IndexFunc(members, func(m inspect.MemberInfo) bool { return m.Name == p.Name() })
			expect.Equal(s.T, fmt.Sprint("a zone of ", len(zone), " bytes"), members[i].Zone, want)
		}
	})
}

func TestADeploymentThatAddsZonesIsNoProblem(t *testing.T) {
	scale.SkipIfSmall(t)
	inService(t, func(s *podService) {
		old := s.start(6, nil)
		s.spendHalf()
		for i, p := range old {
			s.add(1, onMachines(3).from(i))
			s.stop(0, p)
			time.Sleep(3 * sec)
			diagnosis, err := s.pods()[0].Inspect().Doctor(s.T.Context())
			if err != nil || slices.ContainsFunc(diagnosis.Findings, func(f inspect.Finding) bool { return !f.Note }) {
				s.T.Errorf("after %d pods, the doctor finds %+v, want only notes: %v", i+1, diagnosis.Findings, err)
			}
		}
		s.expectExactQuotas()
	})
}
