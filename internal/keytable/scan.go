package keytable

// Position says where a scan goes on. The zero value is the start.
type Position struct {
	arena  uint64 // see Table.arenas
	offset int
}

// Scan shows the names of the next few records to f, and moves at behind them. It looks at no more than most entries.
//
// The table may change between two calls. A record that exists all the time is shown at least once: a record that moves
// goes to the end of the arena, and the scan of a rebuilt table begins anew.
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
