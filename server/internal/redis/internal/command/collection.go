package command

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// entry is a field of a hash with its value, a member of a sorted set with its score, or an element of a list.
// An element has only a name.
type entry struct{ name, value []byte }

// collection is a hash while one command works on it.
//
// Value.Data holds the entries in the order of insertion: see appendEntries. Every command reads all entries, so its
// cost grows with the size of the value. keyspace.MaxValue bounds that cost.
type collection struct {
	stored  keyspace.Value
	entries []entry // they point into stored.Data and into the arguments

	searches int
	index    map[string]int // the positions of names; see find
}

// direction says from which end of a collection a command counts.
type direction bool

const fromStart, fromEnd direction = false, true

// ranks turns a range of positions, counted from this end of so many entries, into a range of ranks.
func (dir direction) ranks(from, to, count int) (int, int) {
	if dir == fromEnd {
		return count - to, count - from
	}
	return from, to
}

// load reads the key's hash. A missing key is an empty hash.
func (c *call) load() *collection {
	v, _ := c.get(hash)
	c.collection = collection{stored: v, entries: c.decodeOrFail(hash, v.Data)}
	return &c.collection
}

// keptEntries bounds the entries for which a call keeps memory.
const keptEntries = 1 << 15

// newEntries returns an empty slice with capacity for n entries. It is valid until the command ends.
func (c *call) newEntries(n int) []entry {
	if n > keptEntries {
		return make([]entry, 0, n)
	}
	if n > cap(c.entries)-len(c.entries) {
		c.entries = make([]entry, 0, min(2*(cap(c.entries)+n), keptEntries))
	}
	start := len(c.entries)
	c.entries = c.entries[:start+n]
	return c.entries[start : start : start+n]
}

// decode reads what appendEntries has written. The result has capacity for one more entry.
func (c *call) decode(kind byte, data []byte) (entries []entry, ok bool) {
	entries = c.entries[len(c.entries):]
	capacity := cap(entries)
	for len(data) > 0 {
		var name, value []byte
		name, data = cutSized(data)
		value, data = cutSized(data)
		badScore := kind == sortedSet && len(value) != scoreSize
		if value == nil || badScore {
			return nil, false
		}
		entries = append(entries, entry{name, value})
	}
	claimed := c.newEntries(len(entries) + 1)
	if inPlace := len(entries) < capacity; inPlace {
		return claimed[:len(entries)], true
	}
	return append(claimed, entries...), true
}

func (c *call) decodeOrFail(kind byte, data []byte) []entry {
	entries, ok := c.decode(kind, data)
	c.failIf(!ok, errDamaged)
	return entries
}

// cutSized reads bytes after their length. It returns nil if data is too short.
func cutSized(data []byte) (text, rest []byte) {
	size, n := binary.Uvarint(data)
	if n <= 0 || size > uint64(len(data)-n) {
		return nil, nil
	}
	return data[n:][:size], data[n:][size:]
}

func appendSized(data, text []byte) []byte {
	return append(binary.AppendUvarint(data, uint64(len(text))), text...)
}

// appendEntries writes each name and each value after its length, which is a uvarint.
func appendEntries(data []byte, entries []entry) []byte {
	for i := range entries {
		data = appendSized(data, entries[i].name)
		data = appendSized(data, entries[i].value)
	}
	return data
}

// sizeOf returns the bytes that appendEntries writes.
func sizeOf(entries ...entry) (bytes int) {
	sized := func(text []byte) int { return (bits.Len(uint(len(text))|1)+6)/7 + len(text) }
	for i := range entries {
		bytes += sized(entries[i].name) + sized(entries[i].value)
	}
	return bytes
}

// store replaces the entries of the loaded hash, and keeps its expiry. Without entries the key is deleted.
func (c *call) store(entries []entry) {
	data := appendEntries(c.scratch[:0], entries)
	c.scratch = data
	v := c.collection.stored
	switch {
	case bytes.Equal(data, v.Data): // the backup needs no update
	case len(entries) == 0:
		c.delete()
	default:
		v.Data = data
		c.set(v)
	}
}

// find returns the position of a name. After a few searches it builds an index, so that a command with thousands of
// arguments does not take quadratic time.
func (s *collection) find(name []byte) (i int, found bool) {
	const searchesWithoutIndex = 16
	s.searches++
	if s.searches <= searchesWithoutIndex {
		i = slices.IndexFunc(s.entries, func(e entry) bool { return bytes.Equal(e.name, name) })
		return i, i >= 0
	}
	if s.index == nil {
		s.index = make(map[string]int, len(s.entries))
		for i, e := range s.entries {
			s.index[view(e.name)] = i
		}
	}
	i, found = s.index[view(name)]
	return i, found
}

func (s *collection) get(name []byte) (value []byte, found bool) {
	if i, found := s.find(name); found {
		return s.entries[i].value, true
	}
	return nil, false
}

// put sets the value of a name. A new name goes to the end.
func (s *collection) put(name, value []byte) {
	if i, found := s.find(name); found {
		s.entries[i].value = value
		return
	}
	if s.index != nil {
		s.index[view(name)] = len(s.entries)
	}
	s.entries = append(s.entries, entry{name, value})
}

func (c *call) replyNames(entries []entry) {
	c.w.Array(len(entries))
	for _, e := range entries {
		c.w.Bulk(e.name)
	}
}
