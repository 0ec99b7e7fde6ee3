package denials

import "github.com/jatah-io/jatah/internal/budget"

// Recount adds the bytes of all entries, groups and hours to the recount.
func (m *Memory) Recount(recount *budget.Recount) {
	m.eachShard(func(s *shard) {
		for _, e := range s.entries {
			recount.Add(budget.Refusals, e.bytes())
		}
		for _, g := range s.groups {
			recount.Add(budget.Refusals, groupBytes+hourBytes*int64(len(g.hours)))
		}
	})
}
