package keytable

import (
	"encoding/binary"
	"math"
	"slices"
	"unsafe"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// An entry is a record in the arena: a header, the key, the data, and slack into which the data can grow.
// With the flag ownMeter, the bytes of the key are followed by a meter and its length. The key's length includes both.
// The slice may go on beyond the end of the entry.
type entry []byte

// The offsets of the header's fields. A lookup reads the kind first, and the key next. They are at opposite ends, so
// the processor fetches both cache lines of an entry at once.
const (
	atWord      = 0 // the flags are its lowest bits, and the kind is next
	atUpdated   = 4
	atExpires   = 12
	shortHeader = 20

	// Only a long header has these fields.
	atDataLen  = 20
	atKeyLen   = 24
	atSlack    = 26
	longHeader = 28
)

// The flags of an entry.
const (
	deleted = 1 << iota
	unsent
	skipped  // the last change is not to be sent: see Table.SkipChanges
	long     // the header is long
	ownMeter // only in a long header
)

// Most entries have small numbers, and so a short header, whose word has them all. These are their lowest bits there.
// The word of a long header has only the flags and the kind.
const (
	kindShift     = 4
	dataLenShift  = 10
	capacityShift = 17 // the data and the slack
	keyLenShift   = 24

	maxShortKind = 1<<(dataLenShift-kindShift) - 1
	maxShortData = 1<<(capacityShift-dataLenShift) - 1
	maxShortKey  = math.MaxUint8

	longKindShift = 5
)

const (
	// maxSlack bounds the slack of a new entry.
	maxSlack = math.MaxUint16 / 2
	// A new key with less data than minGrowing gets no slack. Most such keys keep their size, or never return.
	minGrowing = 24
)

var le = binary.LittleEndian

// A layout has the sizes of a new entry.
type layout struct{ header, size int }

// layoutOf returns the layout for a record that is new, or that moves. The slack grows with the data, so that a growing
// log seldom moves.
func layoutOf(r *Record, meter storedMeter, moves bool) layout {
	capacity := len(r.Data)
	if moves || capacity >= minGrowing {
		capacity += min(1+capacity/8, maxSlack)
	}
	header := longHeader
	if meter.inEntry == "" && meter.kindAtMost <= maxShortKind && len(r.Key) <= maxShortKey && capacity <= maxShortData {
		header = shortHeader
	}
	return layout{header, header + len(r.Key) + meterSize(meter.inEntry) + capacity}
}

// meterSize returns the bytes that a meter takes in an entry.
func meterSize(meter string) int {
	if meter == "" {
		return 0
	}
	return len(meter) + 2
}

// header returns an array, so that one bounds check covers the fields of a short header.
func (e entry) header() *[shortHeader]byte { return (*[shortHeader]byte)(e) }

func (e entry) word() uint32           { return le.Uint32(e.header()[atWord:]) }
func (e entry) updated() clock.Instant { return clock.Instant(le.Uint64(e.header()[atUpdated:])) }
func (e entry) expires() clock.Instant { return clock.Instant(le.Uint64(e.header()[atExpires:])) }

func (e entry) kind() uint32 {
	if e.is(long) {
		return e.word() >> longKindShift
	}
	return e.word() >> kindShift & maxShortKind
}

// size returns the bytes of the entry, with its slack.
func (e entry) size() int {
	if e.is(long) {
		h := (*[longHeader]byte)(e)
		return longHeader + int(le.Uint16(h[atKeyLen:])) + int(le.Uint32(h[atDataLen:])) + int(le.Uint16(h[atSlack:]))
	}
	word := e.word()
	return shortHeader + int(word>>keyLenShift+word>>capacityShift&maxShortData)
}

// parts returns the key and the data, whose capacity includes the slack.
func (e entry) parts() (key string, data []byte) {
	if word := e.word(); word&long == 0 {
		at := shortHeader + word>>keyLenShift
		return text(e[shortHeader:at]), e[at : at+word>>dataLenShift&maxShortData : at+word>>capacityShift&maxShortData]
	}
	at := longHeader + int(le.Uint16(e[atKeyLen:]))
	return text(e[longHeader : at-meterSize(e.meter())]), e[at : at+int(le.Uint32(e[atDataLen:])) : e.size()]
}

// meter returns the meter of an entry with a long header, or "". Its bytes never change, so the caller may keep it.
func (e entry) meter() string {
	if !e.is(ownMeter) {
		return ""
	}
	end := longHeader + int(le.Uint16(e[atKeyLen:])) - 2
	return text(e[end-int(le.Uint16(e[end:])) : end])
}

func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func (e entry) setWord(word uint32)         { le.PutUint32(e.header()[atWord:], word) }
func (e entry) setUpdated(at clock.Instant) { le.PutUint64(e.header()[atUpdated:], uint64(at)) }
func (e entry) setExpires(at clock.Instant) { le.PutUint64(e.header()[atExpires:], uint64(at)) }

func (e entry) setKind(kind uint32) {
	shift := kindShift
	if e.is(long) {
		shift = longKindShift
	}
	e.setWord(e.word()&^(e.kind()<<shift) | kind<<shift)
}

func (e entry) is(flag byte) bool { return e[atWord]&flag != 0 }

func (e entry) mark(flag byte, on bool) {
	e[atWord] &^= flag
	if on {
		e[atWord] |= flag
	}
}

// init writes the key of a new entry and its own meter, if any. It returns the rest of the slice, which is the data.
func (e entry) init(header int, kind uint32, key, meter string) (data []byte) {
	n := len(key) + meterSize(meter)
	data = slices.Clip(e[header+n:])
	capacity := uint32(len(data))
	copy(e[header:], key)
	if header == shortHeader {
		e.setWord(kind<<kindShift | capacity<<dataLenShift | capacity<<capacityShift | uint32(n)<<keyLenShift)
		return data
	}
	e.setWord(long | kind<<longKindShift)
	le.PutUint16(e[atKeyLen:], uint16(n))
	le.PutUint32(e[atDataLen:], capacity)
	if meter != "" {
		e.mark(ownMeter, true)
		copy(e[header+len(key):], meter)
		le.PutUint16(e[header+n-2:], uint16(len(meter)))
	}
	return data
}

// resize sets the length of the data. It returns false if n bytes exceed its capacity, or would waste too much of it.
func (e entry) resize(n, capacity int) bool {
	switch slack := capacity - n; {
	case slack < 0 || slack > min(128+n, math.MaxUint16):
		return false
	case e.is(long):
		le.PutUint16(e[atSlack:], uint16(slack))
		le.PutUint32(e[atDataLen:], uint32(n))
	default:
		e.setWord(e.word()&^(maxShortData<<dataLenShift) | uint32(n)<<dataLenShift)
	}
	return true
}

// forward stores the location of its copy in an entry of a discarded arena.
func (e entry) forward(place uint32) { le.PutUint32(e.header()[atUpdated:], place) }
func (e entry) forwarded() uint32    { return le.Uint32(e.header()[atUpdated:]) }

// A cursor is an entry whose header has been decoded, so that a take decodes it only once.
type cursor struct {
	place uint32
	entry entry
	data  []byte // as from entry.parts
	name  *name
}

func (c *cursor) meter() string {
	if c.entry.is(long) && c.entry.is(ownMeter) {
		return c.entry.meter()
	}
	return c.name.meter
}

func (c *cursor) read(key string, r *Record) {
	r.Table, r.Key, r.Meter, r.Data = c.name.table, key, c.meter(), slices.Clip(c.data)
	r.Updated, r.Expires = c.entry.updated(), c.entry.expires()
}
