package lowbalance

import "github.com/jatah-io/jatah/internal/wire"

// Change says that the keys with a hash are near their limits, or no longer.
type Change struct {
	Hash uint64
	Low  bool
}

// News brings a node's copy of a list up to the position End.
type Update struct {
	End Position
	// Whole says that Changes is the whole list, and that all earlier standing credit has ended.
	// Otherwise Changes are the last changes up to End.
	Snapshot bool
	Changes  []Change
}

// After returns the changes that a node lacks which has heard of the position cursor.
// ok is false if the news begin later than that.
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

// Write appends the news. The changes are many and small, so they are no groups. A new field needs a second list.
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

// Read reads what Write wrote.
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
