package value

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keyspace"
)

// Table is the table of all values in a replica.Store. No limit can have this name.
const Table = budget.ValueTable

const (
	ms = int64(time.Millisecond)
	// longest is a duration that can be added to a time.
	longest = math.MaxInt64 / 2
	// ageError is more than the age of a record is off after its way to another node.
	ageError = 100 * ms
)

// The first byte of a record has the kind of the value, and these flags.
const (
	flagDeleted = 64 << iota
	flagCredit
)

// state is the record of one key, unpacked.
type state struct {
	keyspace.Value
	exists  bool
	changes int64 // orders two records of about the same age

	grants    []grant // never changed in place, because savepoints share them
	bound     int64   // the Increment.Bound of all grants
	calmUntil int64   // nobody gets credit before
}

// encode appends the data of a record. Times are counted from now, so the bytes mean the same on every node.
func (s *state) encode(b []byte, now int64) []byte {
	if !s.exists {
		return binary.AppendVarint(append(b, flagDeleted), s.changes)
	}
	head, life := s.Kind, int64(-1)
	if len(s.grants) > 0 || s.calmUntil > now {
		head |= flagCredit
	}
	if s.Expires != 0 {
		life = s.Expires - now/ms
	}
	b = appendInts(append(b, head), s.changes, life)
	if head&flagCredit != 0 {
		b = appendInts(b, s.bound, max(0, s.calmUntil-now), int64(len(s.grants)))
		for _, g := range s.grants {
			b = appendInts(b, int64(g.holder), int64(g.id), g.amount, g.ends-now)
		}
	}
	return append(b, s.Data...)
}

func appendInts(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// decode unpacks a record. Data then points into it. An expired or damaged value does not exist.
func (s *state) decode(r *replica.Record, now int64) {
	head, b, ok := r.Data[0], r.Data[1:], true
	next := func() int64 {
		n, size := binary.Varint(b)
		b, ok = b[max(0, size):], ok && size > 0
		return n
	}
	*s = state{changes: next(), exists: true}
	if life, at := next(), r.Updated/ms; life >= 0 {
		s.Expires = at + min(life, math.MaxInt64-at)
	}
	if head&flagCredit != 0 {
		s.bound, s.calmUntil = next(), r.Updated+next()
		for n := next(); n > 0 && ok; n-- {
			s.grants = append(s.grants, grant{uint64(next()), uint64(next()), next(), r.Updated + next()})
		}
	}
	s.Kind, s.Data = head%flagDeleted, b
	if !ok || head&flagDeleted != 0 || now >= s.goneAt(r.Updated) {
		*s = state{changes: s.changes}
	}
}

// goneAt returns the end of a value that was last changed at the time updated.
func (s *state) goneAt(updated int64) int64 {
	switch {
	case !s.exists:
		return updated
	case s.Expires == 0:
		return updated + int64(keyspace.MaxIdle)
	}
	return (min(max(0, s.Expires), longest/ms) + 1) * ms
}

// Merge chooses between two records of one value: the later change counts. Values cannot be added up as tokens can.
func Merge(mine, theirs *replica.Record) *replica.Record {
	ahead := theirs.Updated - mine.Updated
	if max(ahead, -ahead) < ageError {
		var m, t state
		m.decode(mine, 0)
		t.decode(theirs, 0)
		ahead = t.changes - m.changes
	}
	if ahead > 0 {
		return theirs
	}
	return mine
}
