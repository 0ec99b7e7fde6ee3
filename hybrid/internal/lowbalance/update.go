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
	Nodes    int // the number of members at End, which determines the size of an allowance
}

// Write encodes the update. Changes are many and small, so they are not wrapped in groups; a new field needs an array
// of its own.
func (u *Update) Write(w *wire.Writer) {
	defer w.End(w.Begin())
	w.Uint(uint64(u.End))
	w.Bool(u.Snapshot)
	w.Array(len(u.Changes))
	for _, c := range u.Changes {
		w.Uint(c.Hash)
		if !u.Snapshot {
			w.Bool(c.Low)
		}
	}
	w.Uint(uint64(u.Nodes))
}

// Read decodes what Write encoded.
func (u *Update) Read(in *wire.Reader) {
	defer in.End(in.Begin())
	*u = Update{End: Position(in.Uint()), Snapshot: in.Bool()}
	for range in.Array() {
		c := Change{Hash: in.Uint(), Low: true}
		if !u.Snapshot {
			c.Low = in.Bool()
		}
		u.Changes = append(u.Changes, c)
	}
	u.Nodes = int(in.Uint())
}
