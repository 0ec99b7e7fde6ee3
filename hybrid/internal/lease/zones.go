package lease

import "slices"

// zone identifies the members that may fail together. A member that names no zone is a zone of its own.
type zone struct{ name, member string }

func zoneOf(e Entry) zone {
	if e.Zone == "" {
		return zone{member: e.Name}
	}
	return zone{name: e.Zone}
}

// quota says how many members vote.
type seats struct {
	voters  int // in all
	perZone int // at most
}

// quotaOf returns the quota for these candidates, of which there must be one at least.
//
// The number of voters is odd. It is the largest one with which no zone holds half of them, so the cluster outlives
// the loss of any zone. Where there is no such number, as in two zones, as many vote as can.
func seatsFor(candidates []Entry) seats {
	sizes := zoneSizes(candidates)
	most := min(len(candidates)-1+len(candidates)%2, maxVoters)
	for voters := most; voters >= 3; voters -= 2 {
		if q := evenSeats(sizes, voters); 2*q.perZone < voters {
			return q
		}
	}
	return evenSeats(sizes, most)
}

// evenQuota spreads a number of voters as evenly as the sizes of the zones allow. The zones must have so many members.
func evenSeats(sizes map[zone]int, voters int) seats {
	q := seats{voters: voters}
	for taken := 0; taken < voters; {
		q.perZone++
		for _, size := range sizes {
			if size >= q.perZone {
				taken++
			}
		}
	}
	return q
}

func zoneSizes(entries []Entry) map[zone]int {
	sizes := map[zone]int{}
	for _, e := range entries {
		sizes[zoneOf(e)]++
	}
	return sizes
}

// metBy says that these voters are as many and as well spread as q asks.
func (q seats) filledBy(voters []Entry) bool {
	for _, size := range zoneSizes(voters) {
		if size > q.perZone {
			return false
		}
	}
	return len(voters) == q.voters
}

// chooseVoters returns the first candidates that fit their quota. The very first one always does.
func chooseVoters(candidates []Entry) (voters []Entry) {
	q := seatsFor(candidates)
	taken := map[zone]int{}
	for _, e := range candidates {
		if z := zoneOf(e); taken[z] < q.perZone {
			taken[z]++
			voters = append(voters, e)
		}
	}
	return voters[:q.voters]
}

// secondFromAnotherZone changes a seniority so that the first two members that stay are in different zones, if it can.
// The first one keeps its place, and so do all before it.
func secondFromAnotherZone(places []int, members []Entry) []int {
	first := slices.IndexFunc(places, func(place int) bool { return stays(members[place]) })
	firstZone := zoneOf(members[places[first]])
	staysElsewhere := func(place int) bool { return stays(members[place]) && zoneOf(members[place]) != firstZone }
	i := slices.IndexFunc(places, staysElsewhere)
	if i < 0 {
		return places
	}
	second := places[i]
	return slices.Insert(slices.Delete(places, i, i+1), first+1, second)
}
