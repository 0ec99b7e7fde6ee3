package replica

import "github.com/jatah-io/jatah/internal/lib/budget"

// overCapacity reports whether an owner that uses this much memory should reject a whole partition. Only a limit that
// the operator has set makes it do so, because the keys of that partition have no usage meanwhile.
func (s *Store) overCapacity(bytes int64) bool {
	return beyondMargin(bytes, s.cfg.Budget.ChosenBytes())
}

// beyondMargin reports whether bytes exceed 125% of a memory limit. New keys stop at the limit, and the margin above it
// is for backups and for partitions that move.
func beyondMargin(bytes, limit int64) bool { return bytes-limit/4 > limit }

// Measure adds what the records of each table take to byTable, including backups. Requests call it, so unlike
// Store.each, it does not wait for s.mu.
func (s *Store) Measure(byTable map[string]budget.Usage) {
	for i := range s.parts {
		p := &s.parts[i]
		p.mu.Lock()
		p.Measure(byTable)
		p.mu.Unlock()
	}
}
