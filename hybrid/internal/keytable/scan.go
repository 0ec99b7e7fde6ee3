package keytable

// Position is the cursor of a scan. The zero value is the start.
type Position struct {
	arena uint64 // see Table.arenas
	place uint32
}

// Scan passes the names of the next records to f and advances at. It visits at most most entries.
//
// The table may change between calls. A record that exists throughout the scan is visited at least once, because a
// record that moves goes to the end of the arena, and the scan restarts after a compaction.
func (t *Table) Scan(at *Position, most int, f func(table, key string)) (done bool) {
	if at.arena != t.arenas {
		*at = Position{arena: t.arenas}
	}
	for place, e := range t.from(at.place) {
		if most--; most < 0 {
			at.place = place
			return false
		}
		if t.alive(e) {
			key, _ := e.parts()
			f(t.kinds.name(e.kind()).table, key)
		}
	}
	return true
}
