package inspector

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestANodeChecksABoundedNumberOfLinks(t *testing.T) {
	for instances, want := range map[int]int{1: 0, 12: 11, 25: 24, 26: 24, 200: 24} {
		members := []cluster.Member{{Name: "a1"}, {Name: "a2"}, {Name: "a3"}}
		for i := range instances {
			members = append(members, cluster.Member{Name: fmt.Sprintf("i%03d", i), Stateless: true})
		}
		checked := map[string][]cluster.Member{}
		for _, m := range members {
			checked[m.Name] = membersToCheck(&cluster.View{Self: m.Name, Members: members})
		}
		expect.Equal(t, "links of a server", len(checked["a1"]), 2+min(instances, statelessLinks))
		for _, m := range members[3:] {
			expect.Equal(t, "links of an instance", len(checked[m.Name]), 3+want)
			for _, other := range checked[m.Name][3:] {
				if !slices.Contains(checked[other.Name], m) {
					t.Fatalf("of %d instances, %s checks %s, but not the other way round", instances, m.Name, other.Name)
				}
			}
		}
	}
}
