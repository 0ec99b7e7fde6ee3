package keytable

// Position is the cursor of a scan. The zero value is the start.
type Position struct {
	arena  uint64 // see Table.arenas
	offset int
}

// Scan passes the names of the next records to f and advances at. It visits at most most entries.
//
// The table may change between calls. A record that exists throughout the scan is visited at least once, because a
// record that moves goes to the end of the arena, and the scan restarts after a compaction.
func (t *Table) Scan(at *Position, most int, f func(table, key string)) (done bool) {
	if at.arena != t.arenas {
		*at = Position{arena: t.arenas}
	}
	for ; most > 0 && at.offset < len(t.arena); most-- {
		e := entry(t.arena[at.offset:])
		if t.alive(e) {
			f(t.kinds.name(e.kind()).table, e.key())
		}
		at.offset += e.size()
	}
	return at.offset >= len(t.arena)
}
