package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

func TestClusterCountsInstances(t *testing.T) {
	instances := slices.Repeat([]bodies.Member{{Name: "app", IsInstance: true, Version: "v1"}}, 300)
	var out strings.Builder
	printCluster(&out, bodies.Cluster{Members: instances})
	if got := out.String(); strings.Contains(got, "app") || !strings.Contains(got, "300 instances, version v1") {
		t.Errorf("got %q, want only the number of the instances", got)
	}
}

func TestARotationNeedsTheSecretsOfAllMembers(t *testing.T) {
	sidecar := bodies.Member{Name: "app", State: "alive", Self: true, IsInstance: true}
	for want, v := range map[string]bodies.Cluster{
		"on its own": {K: 1, Members: []bodies.Member{sidecar}},
		"1 of the 2": {K: 2, Members: []bodies.Member{{Name: "n1", State: "alive"}}},
	} {
		if _, err := allAlive(v); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
