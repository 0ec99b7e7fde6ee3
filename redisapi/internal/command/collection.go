package command

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/jatah-io/jatah/redisapi/internal/keyspace"
)

// entry is a field of a hash with its value, a member of a sorted set with its score, or an element of a list.
// An element has only a name.
type entry struct{ name, value []byte }

// collection is a hash, a list or a sorted set while one command works on it.
//
// Value.Data holds each name and each value after its length, which is a uvarint. A hash is in the order of
// insertion, and a sorted set in the order of its ranks. Every command reads all entries, so its cost grows with the
// size of the value. keyspace.MaxValue bounds that cost.
type collection struct {
	stored  keyspace.Value
	entries []entry // they point into stored.Data and into the arguments

	searches int
	index    map[string]int // the positions of names; see find
}

// direction says from which end of a collection a command counts.
type direction bool

const fromStart, fromEnd direction = false, true

// load reads the key's collection. A missing key is an empty collection.
func (c *call) load(kind byte) *collection {
	v, _ := c.get(kind)
	entries := c.collection.entries[:0]
	for rest := v.Data; len(rest) > 0; {
		var name, value []byte
		name, rest = cutSized(rest)
		value, rest = cutSized(rest)
		badScore := kind == sortedSet && len(value) != scoreSize
		if value == nil || badScore {
			c.fail("ERR the stored value is damaged: delete the key")
			break
		}
		entries = append(entries, entry{name, value})
	}
	c.collection = collection{stored: v, entries: entries}
	return &c.collection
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

// store replaces the entries of the loaded collection, and keeps its expiry. Without entries the key is deleted.
func (c *call) store(entries []entry) {
	data := c.scratch[:0]
	for i := range entries {
		data = appendSized(data, entries[i].name)
		data = appendSized(data, entries[i].value)
	}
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

// span turns an inclusive range of positions into the bounds of a slice. Negative positions count from the end.
func (s *collection) span(first, last int64) (from, to int) {
	first = max(s.position(first), 0)
	last = min(s.position(last), int64(len(s.entries)-1))
	if first > last {
		return 0, 0
	}
	return int(first), int(last) + 1
}

// position counts a negative i from the end.
func (s *collection) position(i int64) int64 {
	if i < 0 {
		return i + int64(len(s.entries))
	}
	return i
}

// pop takes up to count entries from one end.
func (s *collection) pop(count int64, dir direction) (taken, left []entry) {
	n := int(min(count, int64(len(s.entries))))
	if dir == fromStart {
		return s.entries[:n], s.entries[n:]
	}
	cut := len(s.entries) - n
	slices.Reverse(s.entries[cut:])
	return s.entries[cut:], s.entries[:cut]
}

func (c *call) replyNames(entries []entry) {
	c.w.Array(len(entries))
	for _, e := range entries {
		c.w.Bulk(e.name)
	}
}

// HLEN, LLEN or ZCARD key
func length(kind byte) func(*call) {
	return func(c *call) { c.replyCount(len(c.load(kind).entries)) }
}

// HDEL or ZREM key name...
func removeNamed(kind byte) func(*call) {
	return func(c *call) {
		names := make(map[string]bool)
		for _, name := range c.rest {
			names[view(name)] = true
		}
		entries := c.load(kind).entries
		left := slices.DeleteFunc(entries, func(e entry) bool { return names[view(e.name)] })
		c.store(left)
		c.replyCount(len(entries) - len(left))
	}
}
