package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

func TestClusterCountsStatelessNodes(t *testing.T) {
	instances := slices.Repeat([]bodies.Member{{Name: "app", Stateless: true, Version: "v1"}}, 300)
	var out strings.Builder
	printCluster(&out, bodies.Cluster{Members: instances})
	if got := out.String(); strings.Contains(got, "app") || !strings.Contains(got, "300 stateless nodes, version v1") {
		t.Errorf("got %q, want only the number of the instances", got)
	}
}
