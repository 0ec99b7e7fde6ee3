package lease

// zone identifies a failure domain. A member without a zone name is a zone of its own.
type zone struct{ name, member string }

func zoneOf(e Entry) zone {
	if e.Zone == "" {
		return zone{member: e.Name}
	}
	return zone{name: e.Zone}
}

// seats is the number of members that should vote.
type seats struct {
	voters  int // in total
	perZone int // at most
}

// seatsFor returns the seats for a nonempty list of candidates.
//
// The number of voters is the largest odd number for which no zone holds half of them, so that the cluster survives the
// loss of any zone. If there is no such number, as with two zones, as many members vote as possible.
func seatsFor(candidates []Entry) seats {
	sizes := zoneSizes(candidates)
	most := min(len(candidates)-1+len(candidates)%2, maxVoters)
	for voters := most; voters >= 3; voters -= 2 {
		if s := evenSeats(sizes, voters); 2*s.perZone < voters {
			return s
		}
	}
	return evenSeats(sizes, most)
}

// evenSeats spreads the voters as evenly as the sizes of the zones allow. The zones must have enough members.
func evenSeats(sizes map[zone]int, voters int) seats {
	s := seats{voters: voters}
	for taken := 0; taken < voters; {
		s.perZone++
		for _, size := range sizes {
			if size >= s.perZone {
				taken++
			}
		}
	}
	return s
}

func zoneSizes(entries []Entry) map[zone]int {
	sizes := map[zone]int{}
	for _, e := range entries {
		sizes[zoneOf(e)]++
	}
	return sizes
}

// filledBy reports whether voters has the number and the spread that s requires.
func (s seats) filledBy(voters []Entry) bool {
	for _, size := range zoneSizes(voters) {
		if size > s.perZone {
			return false
		}
	}
	return len(voters) == s.voters
}

// chooseVoters fills the seats with the earliest candidates that fit. The first candidate always gets a seat.
func chooseVoters(candidates []Entry) (voters []Entry) {
	s := seatsFor(candidates)
	taken := map[zone]int{}
	for _, e := range candidates {
		if z := zoneOf(e); taken[z] < s.perZone {
			taken[z]++
			voters = append(voters, e)
		}
	}
	return voters[:s.voters]
}
