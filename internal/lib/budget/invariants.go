package budget

import "fmt"

// Recount totals what the tables of a node hold, for comparison with their budget. The zero value is empty.
type Recount struct {
	keys  int64
	bytes [Parts]int64
}

// Add counts the bytes of a part.
func (r *Recount) Add(p Part, bytes int64) { r.bytes[p] += bytes }

// AddKey counts a key, if its part counts against the bound on keys.
func (r *Recount) AddKey(p Part) {
	if p.hasKeys() {
		r.keys++
	}
}

// Audit returns an error unless the keys, and the bytes of the given parts, equal a recount.
// No table may change between the recount and the audit.
func (b *Budget) Audit(r *Recount, parts ...Part) error {
	for _, p := range parts {
		if b.Part(p) != r.bytes[p] {
			return fmt.Errorf("the memory account %q has %d bytes, but its tables hold %d", p, b.Part(p), r.bytes[p])
		}
	}
	if b.Keys() != r.keys {
		return fmt.Errorf("the budget counts %d keys, but the tables hold %d", b.Keys(), r.keys)
	}
	return nil
}
