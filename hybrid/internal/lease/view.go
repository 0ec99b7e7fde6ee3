package lease

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Peer is one start of a node.
type Peer struct {
	Name    string
	Process uint64 // not zero, and different at each start
}

// Entry is a member in a table.
type Entry struct {
	Peer
	Zone    string // the members of one zone may fail together; "": the member is a zone of its own
	Leaving bool   // the member owns nothing any more

	incarnation   uint64 // how often the process had begun anew
	id            uint64 // for Raft; it follows from Peer and incarnation
	unknownFields string // the fields of a later version; they stay with the member from table to table
}

func newEntry(p Peer, incarnation uint64) Entry {
	var d xxhash.Digest
	d.ResetWithSeed(p.Process + incarnation<<40)
	_, _ = d.WriteString(p.Name)
	return Entry{Peer: p, incarnation: incarnation, id: d.Sum64()>>2 + 1} // Raft reserves zero and the highest numbers
}

// Table says who the members are. It never changes; a change makes the next version.
type View struct {
	Cluster, Epoch uint64
	Members        []Entry  // sorted by name; names are unique, and at least one member is not Leaving
	Previous       []Entry  // the Members of Version-1; empty in a cluster's first table
	Lapsed         []string // those of Before that were removed although they may be alive

	seniority []int // the places of all Members, in the order of Seniority

	// later has the fields of a later version. A voter encodes each table anew, and must not drop them.
	// Otherwise two members could get different tables of the same version.
	unknownFields string
}

// Seniority returns the names of the members in the order in which they joined. Those of one table are sorted.
// There is one exception: of the members that stay, the second is from another zone than the first, if any is.
func (t *View) Seniority() []string {
	names := make([]string, len(t.seniority))
	for i, place := range t.seniority {
		names[i] = t.Members[place].Name
	}
	return names
}

// seniorityAfter returns the seniority of the next table, which has these members.
func (t *View) seniorityAfter(members []Entry) []int {
	var places []int
	for _, name := range t.Seniority() {
		if place, ok := search(members, name); ok {
			places = append(places, place)
		}
	}
	for place, e := range members {
		if _, known := search(t.Members, e.Name); !known {
			places = append(places, place)
		}
	}
	return secondFromAnotherZone(places, members)
}

func byName(a, b Entry) int { return strings.Compare(a.Name, b.Name) }

func stays(e Entry) bool { return !e.Leaving }

// search finds a name among sorted entries.
func search(sorted []Entry, name string) (int, bool) {
	return slices.BinarySearchFunc(sorted, Entry{Peer: Peer{Name: name}}, byName)
}

// has says whether e is a member, in this very incarnation.
func (t *View) has(e Entry) bool {
	i, ok := search(t.Members, e.Name)
	return ok && t.Members[i].id == e.id
}

func withID(id uint64, lists ...[]Entry) (Entry, bool) {
	for _, list := range lists {
		for _, e := range list {
			if e.id == id {
				return e, true
			}
		}
	}
	return Entry{}, false
}

// state is all that the voters agree on. Table and voters travel together, so nobody knows one without the other.
type state struct {
	*View
	createdAt int64   // Unix ns
	index     uint64  // of the last change in the log
	voters    []Entry // a voter may be gone from the table already
	outgoing  []Entry // the former voters, while a change needs both majorities
	encoded   []byte
}

func (st *state) votes(e Entry) bool {
	_, ok := withID(e.id, st.voters, st.outgoing)
	return ok
}

func (st *state) onlyVoter(e Entry) bool {
	return len(st.voters) == 1 && len(st.outgoing) == 0 && st.voters[0].id == e.id
}

func (st *state) voterNames() []string {
	var names []string
	for _, e := range slices.Concat(st.voters, st.outgoing) {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
