package command

import (
	"slices"
	"sort"
)

// The head and the pages of a value reach the backup one by one. So after a crash, some of them may lack the changes
// of the last tick. The value is then torn. A command notices that when a page differs from its checksum in the head.
// Run then undoes the command, repairs the value, and runs the command again.
//
// An entry that the last tick has not touched is in some page:
//
//   - In a list, an entry never moves to another page of its generation.
//   - In a sorted set, a split moves entries to a new page. A new part goes to the backup before the other changes,
//     and repair finds a part that the head does not know yet. Besides, each member is in two pages.

// errTorn is no reply, because a repaired value is not torn.
const errTorn = "ERR the pages of the value are inconsistent: retry the command"

// repair stores the key's value anew, from the pages that are there.
func (c *call) repair() {
	v, _ := c.getAny()
	s := c.open(kindOf(v))
	if s.kind == sortedSet {
		s.rewrite(s.recoverMembers())
	} else {
		s.rewrite(s.recoverRanks())
	}
}

func (s *paged) recoverRanks() (all []entry) {
	for i := range s.ranks.pages {
		entries, _ := s.read(s.ranks.pages[i].row)
		all = append(all, entries...)
	}
	return all
}

// recoverMembers trusts each intact page of names. For the hashes of the other pages, it takes what any part has.
func (s *paged) recoverMembers() (members []entry) {
	pages := s.names.pages
	intact := make([]bool, len(pages))
	var candidates []entry
	for i := range pages {
		var entries []entry
		entries, intact[i] = s.read(pages[i].row)
		if intact[i] {
			members = append(members, entries...)
		} else {
			candidates = append(candidates, entries...)
		}
	}
	for _, e := range slices.Concat(candidates, s.recoverRanks(), s.recoverUnlisted()) {
		key := hashKey(e)
		after := sort.Search(len(pages), func(i int) bool { return pages[i].firstKey > key })
		if len(pages) == 0 || !intact[max(0, after-1)] {
			members = append(members, e)
		}
	}
	seen := make(map[string]bool, len(members))
	members = slices.DeleteFunc(members, func(e entry) bool {
		twice := seen[view(e.name)]
		seen[view(e.name)] = true
		return twice
	})
	slices.SortFunc(members, compareMembers)
	return members
}

// recoverUnlisted returns the entries of parts that are newer than the head.
func (s *paged) recoverUnlisted() (all []entry) {
	const longestGap = 64 // of parts that were deleted again, or have not arrived
	last := s.lastPart
	for part := last + 1; part-last <= longestGap; part++ {
		if entries, _ := s.read(row{part: part}); len(entries) > 0 {
			all = append(all, entries...)
			last = part
		}
	}
	return all
}
