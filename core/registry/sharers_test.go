package registry

import (
	"fmt"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// offerOf returns an offer with one limit for each letter.
func offerOf(names string) *instanceOffer {
	o := &instanceOffer{NamesHash: xxhash.Sum64String(names)}
	for _, name := range names {
		o.Limits = append(o.Limits, offeredLimit{Name: string(name)})
	}
	return o
}

func TestEachSharerGetsItsOwnPlace(t *testing.T) {
	var instances []instance
	for i, names := range []string{"abcxy", "bcd", "abcxy", "c", "bcd"} {
		instances = append(instances, instance{process: uint64(i), offer: offerOf(names)})
	}
	sidecar := instance{process: 8, offer: &instanceOffer{}}
	gone := instance{process: 9, offer: offerOf("c"), left: true}
	answers := countSharers(append(instances, sidecar, gone))

	want, taken := map[string]int{"a": 2, "b": 4, "c": 5, "d": 2, "x": 2, "y": 2}, map[string]bool{}
	for _, in := range instances {
		all, ok := decodeAnswer(wire.Marshal(answers[in.process]), in.offer)
		expect.Equal(t, "answered", ok, true)
		for i, s := range all {
			name := in.offer.Limits[i].Name
			expect.Equal(t, "sharers of "+name, s.Nodes, want[name])
			place := fmt.Sprint(name, s.Place)
			expect.Equal(t, "taken twice: "+place, taken[place], false)
			taken[place] = s.Nodes > 0
		}
	}
}

func TestAnAnswerDoesNotGrowWithTheLimits(t *testing.T) {
	a := countSharers([]instance{{offer: offerOf("abcdefghijklmnopqrstuvwxyz")}})[0]
	expect.InRange(t, "bytes", len(wire.Marshal(a)), 1, 20)
}

func TestAShareShrinksAtOnceAndGrowsLate(t *testing.T) {
	const all, silent, outdated = 0, -1, -2
	offer, began := offerOf("a"), time.Now()
	var c counts
	for _, step := range []struct {
		second  int
		servers []int // their counts
		want    int
	}{
		{0, nil, all}, {0, []int{1, silent}, all}, {0, []int{1, outdated}, all}, {0, []int{1, 3}, 3},
		{1, []int{4, silent}, 4},
		{2, []int{2, 2}, 4}, {4, []int{2, 2}, 4}, {5, []int{2, 2}, 2},
		{6, []int{1}, 2}, {7, nil, 2}, {60, nil, 2}, {61, []int{1}, 2}, {62, []int{2}, 2}, // an outage
		{63, []int{0}, 2}, {68, []int{maxSharers + 1}, 2}, // damaged answers
	} {
		var answers [][]byte
		for _, n := range step.servers {
			switch n {
			case silent:
				answers = append(answers, nil)
			case outdated:
				answers = append(answers, wire.Marshal(answer{Runs: []run{{Limits: 1, Nodes: 1}}}))
			default:
				answers = append(answers, wire.Marshal(answer{NamesHash: offer.NamesHash, Runs: []run{{Limits: 1, Nodes: n}}}))
			}
		}
		c = c.next(offer, answers, began.Add(time.Duration(step.second)*time.Second))
		expect.Equal(t, fmt.Sprint(step), c["a"].Sharers, hybrid.Sharers{Nodes: step.want})
	}
}
