package lowbalance

import "github.com/jatah-io/jatah/internal/wire"

// Change adds the keys with a hash to the set, or removes them.
type Change struct {
	Hash uint64
	Low  bool
}

// Update advances a node's copy of a set to the position End.
type Update struct {
	End Position
	// Snapshot means that Changes is the entire set, and that all earlier allowances are revoked. Otherwise Changes is the
	// tail of the log up to End.
	Snapshot bool
	Changes  []Change
}

// After returns the changes that a node at cursor is missing. ok is false if the update starts after cursor.
func (n *Update) After(cursor Position) (changes []Change, ok bool) {
	switch {
	case cursor >= n.End:
		return nil, true
	case n.Snapshot:
		return n.Changes, true
	case n.End-cursor > Position(len(n.Changes)):
		return nil, false
	}
	return n.Changes[len(n.Changes)-int(n.End-cursor):], true
}

// Write encodes the update. Changes are many and small, so they are not wrapped in groups; a new field needs an array
// of its own.
func (n *Update) Write(w *wire.Writer) {
	defer w.End(w.Begin())
	w.Uint(uint64(n.End))
	w.Bool(n.Snapshot)
	w.Array(len(n.Changes))
	for _, c := range n.Changes {
		w.Uint(c.Hash)
		if !n.Snapshot {
			w.Bool(c.Low)
		}
	}
}

// Read decodes what Write encoded.
func (n *Update) Read(in *wire.Reader) {
	defer in.End(in.Begin())
	*n = Update{End: Position(in.Uint()), Snapshot: in.Bool()}
	for range in.Array() {
		c := Change{Hash: in.Uint(), Low: true}
		if !n.Snapshot {
			c.Low = in.Bool()
		}
		n.Changes = append(n.Changes, c)
	}
}
