package kv

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// Spaces is the number of spaces. The same key names another value in each of them.
const Spaces = budget.Spaces

// Table is the table of space 0 in a replica.Store. No limit can have this name.
const Table = budget.ValueTable

// tableOf returns the table of a space.
func tableOf(space int) string {
	if space == PartSpace {
		return partTable
	}
	return budget.ValueTableOf(space)
}

// MaxIdle is how long a value without an expiry lives after its last change. A monthly quota fits in.
const MaxIdle = 35 * 24 * time.Hour

const (
	ms = int64(time.Millisecond)
	// longest is a duration that can be added to a time.
	longest = math.MaxInt64 / 2
	// ageError bounds the error in the age of a record that was sent to another node.
	ageError = 100 * ms
)

// A stored record is one byte with the tag and these flags, the version, the TTL in ms, and the data.
// The numbers are varints. A record with flagDeleted ends after the version.
const (
	tagMask     = 1<<6 - 1
	flagDeleted = 1 << 6
	flagLater   = 1 << 7 // a length and that many bytes precede the data: the new fields of a later version

	noExpiry = -1 // as the TTL
)

// Record is the state of one key. Tag and Data are opaque, except for HasParts.
type Record struct {
	Exists  bool
	Tag     byte // below 64
	Data    []byte
	Expires int64 // Unix time in ms, after which the value is gone; 0: MaxIdle after its last change

	version   int64 // counts the changes; it orders two records of about the same age
	keepUntil int64 // see outliveExpiring
}

// Set replaces the value at the time now. A value that has expired already removes the old one.
func (r *Record) Set(tag byte, data []byte, expires, now int64) {
	r.Exists = true
	r.Tag = tag
	r.Data = data
	r.Expires = expires
	if now >= r.expiresAt(now) {
		r.Clear()
	}
}

// Clear removes the value.
func (r *Record) Clear() { *r = Record{version: r.version, keepUntil: r.keepUntil} }

// expiresAt returns when a value that was last changed at the time updated expires.
func (r *Record) expiresAt(updated int64) int64 {
	switch {
	case !r.Exists:
		return updated
	case r.Expires == 0:
		return updated + int64(MaxIdle)
	}
	lastMillisecond := min(max(0, r.Expires), longest/ms)
	return (lastMillisecond + 1) * ms
}

// encode appends the record. The TTL is relative to now, so the bytes mean the same on every node.
func (r *Record) encode(b []byte, now int64) []byte {
	if !r.Exists {
		b = append(b, flagDeleted)
		return binary.AppendVarint(b, r.version)
	}
	ttl := int64(noExpiry)
	if r.Expires != 0 {
		ttl = r.Expires - now/ms
	}
	b = append(b, r.Tag)
	b = binary.AppendVarint(b, r.version)
	b = binary.AppendVarint(b, ttl)
	return append(b, r.Data...)
}

// decode unpacks a stored record. Data then points into it. An expired or corrupt value does not exist.
func (r *Record) decode(stored *replica.Record, now int64) {
	head := stored.Data[0]
	in := varints{rest: stored.Data[1:]}
	*r = Record{Exists: true, Tag: head & tagMask, version: in.next()}
	if ttl := in.next(); ttl >= 0 {
		updated := stored.Updated / ms
		r.Expires = updated + min(ttl, math.MaxInt64-updated)
	}
	if head&flagLater != 0 {
		in.skip(in.next())
	}
	r.Data = in.rest
	deleted := head&flagDeleted != 0
	expired := now >= r.expiresAt(stored.Updated)
	if in.corrupt || deleted || expired {
		r.Clear()
	}
}

// varints reads the numbers at the start of a record.
type varints struct {
	rest    []byte
	corrupt bool
}

func (in *varints) next() int64 {
	n, size := binary.Varint(in.rest)
	if size <= 0 {
		in.corrupt = true
		return 0
	}
	in.rest = in.rest[size:]
	return n
}

func (in *varints) skip(n int64) {
	if n < 0 || n > int64(len(in.rest)) {
		in.corrupt = true
		return
	}
	in.rest = in.rest[n:]
}

// Merge chooses between two records of one value. The last write wins, because values cannot be added like usage.
func Merge(mine, theirs *replica.Record) *replica.Record {
	ahead := theirs.Updated - mine.Updated
	aboutTheSameAge := -ageError < ahead && ahead < ageError
	if aboutTheSameAge {
		ahead = versionOf(theirs) - versionOf(mine)
	}
	if ahead > 0 {
		return theirs
	}
	return mine
}

func versionOf(stored *replica.Record) int64 {
	in := varints{rest: stored.Data[1:]}
	return in.next()
}
