package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestASeedDrawsTheSameSchedule(t *testing.T) {
	draw := func(seed uint64) (all []string) {
		s := newSchedule(seed, Kinds(), 5, 20*time.Second)
		for range 100 {
			all = append(all, s.next().String())
		}
		return all
	}
	if a, b := draw(42), draw(42); !slices.Equal(a, b) {
		t.Errorf("seed 42 drew\n%s\nand then\n%s", strings.Join(a, "\n"), strings.Join(b, "\n"))
	}
	if slices.Equal(draw(1), draw(2)) {
		t.Error("seeds 1 and 2 draw the same schedule")
	}
}

func TestEveryKindHasItsTurn(t *testing.T) {
	s := newSchedule(3, Kinds(), 3, 2*time.Second)
	for round := range 3 {
		seen := make(map[Kind]int)
		for range Kinds() {
			step := s.next()
			seen[step.Kind]++
			if step.For < shortest || step.For > 2*time.Second {
				t.Errorf("%v lasts less than %v or more than 2s", step, shortest)
			}
			want := traitOf(step.Kind).victims
			if step.Kind == Halves {
				want = 1
			}
			victims := slices.DeleteFunc([]int{0, 1, 2}, func(n int) bool { return !slices.Contains(step.Nodes, n) })
			if len(step.Nodes) != want || len(victims) != want {
				t.Errorf("%v: got nodes %v, want %d different ones of three", step, step.Nodes, want)
			}
		}
		if len(seen) != len(Kinds()) {
			t.Errorf("round %d has %d of %d kinds", round, len(seen), len(Kinds()))
		}
	}
}

// Of four nodes, three vote. So one of two equal halves keeps the quorum.
func TestTheIsolatedHalfHasFewerVoters(t *testing.T) {
	nodes := []*node{{member: "a"}, {member: "b"}, {member: "c"}, {member: "d"}}
	members := []bodies.Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c", Voter: true}, {Name: "d"}}
	for _, half := range [][]int{{0, 1}, {2, 3}} {
		if got := withoutQuorum(nodes, half, members); !slices.Equal(got, []int{2, 3}) {
			t.Errorf("partitioning %v isolates %v, want [2 3]", half, got)
		}
	}
}

func TestMostHeldAtOnce(t *testing.T) {
	held := []holding{{from: 1, to: 4}, {from: 2, to: 4}, {from: 4, to: 6}, {from: 5, to: 3}}
	if n, at := mostHeld(held, func(time.Duration) bool { return false }); n != 2 || at != 2 {
		t.Errorf("%d at %d, want 2 at 2", n, at)
	}
	if n, _ := mostHeld(held, func(at time.Duration) bool { return at == 2 }); n != 1 {
		t.Errorf("%d, want 1 where 2 is excused", n)
	}
}

func TestBadLinesOfLogs(t *testing.T) {
	for line, bad := range map[string]bool{
		"panic: runtime error: index out of range":      true,
		"fatal error: concurrent map writes":            true,
		"WARNING: DATA RACE":                            true,
		`level=INFO msg="a key called panic: is usual"`: false,
		`level=ERROR msg="the state file cannot be used; it is set aside, ` +
			`and keys start without their saved usage"`: true,
		`level=ERROR msg="state not written"`: false,
	} {
		if badLine.MatchString(line) != bad {
			t.Errorf("%q: bad is %v, want %v", line, !bad, bad)
		}
	}
}

func TestMetricsAreCutAtTheirValue(t *testing.T) {
	name, value, ok := cutLast(`entries{kind="a b"} 7`)
	expect.Equal(t, "cutLast of a metric", []any{name, value, ok}, []any{`entries{kind="a b"}`, "7", true})
	_, _, ok = cutLast("# HELP x y")
	expect.Equal(t, "a comment is a metric", ok, false)
}

func TestAFailedLinkHasAServerAtOneEnd(t *testing.T) {
	o := Options{Nodes: 8, Instances: 5}
	draw := newSchedule(1, []Kind{OneWay, Corner}, o.Nodes, time.Second)
	for range 100 {
		if s := draw.next().inTopology(o); min(s.Nodes[0], s.Nodes[1]) >= o.stateful() || s.Nodes[0] == s.Nodes[1] {
			t.Errorf("step %v cuts no link", s)
		}
	}
}
