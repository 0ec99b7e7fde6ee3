package main

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestFaultsAmongStandbys(t *testing.T) {
	r := roles{owners: []int{2, 5, 9}, leader: 0}
	expect.Equal(t, "victims of an odd step", r.aim(Step{Number: 1, Nodes: []int{4, 7}}).Nodes, []int{5, 7})
	expect.Equal(t, "victims that have that owner", r.aim(Step{Number: 1, Nodes: []int{4, 5}}).Nodes, []int{4, 5})
	expect.Equal(t, "victims of an even step", r.aim(Step{Number: 2, Nodes: []int{4}}).Nodes, []int{4})
	expect.Equal(t, "two standbys", r.onlyStandbys([]int{1, 3}), true)
	expect.Equal(t, "a standby and an owner", r.onlyStandbys([]int{1, 2}), false)
	expect.Equal(t, "a standby that leads", r.onlyStandbys([]int{0}), false)
}
