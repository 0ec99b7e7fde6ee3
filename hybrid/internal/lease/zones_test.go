package lease

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// inZones returns a member for each letter, which is its zone. A dash names no zone, and a capital is Leaving.
func inZones(zones string) (members []Entry) {
	for i, letter := range strings.Split(zones, "") {
		zone := strings.ToLower(letter)
		members = append(members, Entry{Peer: Peer{Name: fmt.Sprintf("n%02d", i)}, Zone: strings.Trim(zone, "-"),
			Leaving: zone != letter})
	}
	return members
}

func TestVotersAreSpreadOverTheZones(t *testing.T) {
	twenty := func(zone string) string { return strings.Repeat(zone, 20) }
	for _, c := range []struct{ candidates, voters string }{
		{"a", "a"},
		{"ab", "a"},
		{"------", "-----"},
		{"aaaa", "aaa"},
		{"aabc", "abc"},
		{"aabbcc", "aabbc"},
		{"aaaaabc", "abc"},
		{"aaaaabbcc", "aaabbcc"},
		{"aaaaa--", "a--"},
		{"aaaabb", "aaabb"}, // two zones: no choice is safe
		{twenty("a") + twenty("b") + twenty("c"), twenty("a")[:17] + twenty("b")[:17] + twenty("c")[:17]},
	} {
		got := ""
		for _, e := range chooseVoters(inZones(c.candidates)) {
			got += (e.Zone + "-")[:1]
		}
		if got != c.voters {
			t.Errorf("%s: the voters are %s, want %s", c.candidates, got, c.voters)
		}
	}
}

// spread reports whether the cluster is at rest, and that no zone holds half of its voters.
func (w *world) spread() bool {
	st := w.leader().known
	if st == nil || len(st.Members) != len(w.live) || len(st.outgoing) > 0 || w.countLeased() < len(w.live) {
		return false
	}
	for _, size := range zoneSizes(st.voters) {
		if 2*size >= len(st.voters) {
			return false
		}
	}
	return w.leader().Status().HandedOff && len(st.voters) == seatsFor(st.Members).voters
}

func TestAClusterOutlivesAZoneAfterJoinsAndLeaves(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, setup{})
		in := func(zone string) []*process {
			return slices.DeleteFunc(slices.Clone(w.live), func(p *process) bool { return p.cfg.Zone != zone })
		}
		for _, zone := range strings.Split("aaaabc", "") {
			w.startIn("", zone)
		}
		w.await("the first voters", 10*sec, w.spread)
		for range 8 {
			if p := w.any(); len(in(p.cfg.Zone)) > 1 && w.rng.IntN(2) == 0 {
				w.leave(p)
				w.await("the leave", 2*sec, func() bool { return p.dead })
			} else {
				w.startIn("", p.cfg.Zone)
			}
			w.await("spread voters", 3*sec, w.spread)
		}
		for _, p := range in(w.any().cfg.Zone) {
			w.killHost(p)
		}
		w.await("a cluster without the zone", 2*sec, w.whole)
		expect.Equal(t, "moments with two deciders", w.twice+w.apart, 0)
	})
}
