package stats

import "github.com/jatah-io/jatah/internal/lib/budget"

// Recount adds the bytes of all entries, groups and hours to the recount.
func (h *History) Recount(recount *budget.Recount) {
	h.eachShard(func(s *shard) {
		for _, e := range s.entries {
			recount.Add(budget.Denials, e.bytes())
		}
		for _, g := range s.groups {
			recount.Add(budget.Denials, groupBytes+hourBytes*int64(len(g.hours)))
		}
	})
}
