package keytable

import (
	"encoding/binary"
	"math"
	"unsafe"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// An entry is a record in the arena: a header, the key, the data, and slack into which the data can grow.
// With the flag ownMeter, the bytes of the key are followed by a meter and its length. keyLen includes both.
// The slice may go on beyond the end of the entry.
type entry []byte

// The offsets of the header's fields. A lookup reads the kind first, and the key next. They are at opposite ends, so
// the processor fetches both cache lines of an entry at once.
const (
	atKind     = 0 // the flags are its lowest bits
	atDataLen  = 4
	atKeyLen   = 8
	atSlack    = 10
	atUpdated  = 12
	atExpires  = 20
	headerSize = 28
)

// The flags of an entry.
const (
	deleted = 1 << iota
	unsent
	skipped // the last change is not to be sent: see Table.SkipChanges
	ownMeter
	flagBits = iota
)

// align divides the size of every entry.
const align = 4

// maxSlack bounds the slack of a new entry.
const maxSlack = math.MaxUint16 / 2

var le = binary.LittleEndian

// entrySize returns the size of a new entry. The slack grows with the data, so that a growing log seldom moves.
func entrySize(r *Record, meter string) int {
	slack := min(max(1, len(r.Data)/8), maxSlack)
	return (headerSize + len(r.Key) + meterSize(meter) + len(r.Data) + slack + align - 1) / align * align
}

// meterSize returns the bytes that a meter takes in an entry.
func meterSize(meter string) int {
	if meter == "" {
		return 0
	}
	return len(meter) + 2
}

// header returns an array, so that one bounds check covers all fields.
func (e entry) header() *[headerSize]byte { return (*[headerSize]byte)(e) }

func (e entry) updated() clock.Instant { return clock.Instant(le.Uint64(e.header()[atUpdated:])) }
func (e entry) expires() clock.Instant { return clock.Instant(le.Uint64(e.header()[atExpires:])) }
func (e entry) kind() uint32           { return le.Uint32(e.header()[atKind:]) >> flagBits }
func (e entry) dataLen() int           { return int(le.Uint32(e.header()[atDataLen:])) }
func (e entry) keyLen() int            { return int(le.Uint16(e.header()[atKeyLen:])) }
func (e entry) capacity() int          { return e.dataLen() + int(le.Uint16(e.header()[atSlack:])) }
func (e entry) size() int              { return headerSize + e.keyLen() + e.capacity() }

func (e entry) key() string {
	n := e.keyLen()
	if e.is(ownMeter) {
		n -= meterSize(e.meter())
	}
	return unsafe.String(&e[headerSize], n)
}

// meter returns the meter of an entry with the flag ownMeter. Its bytes never change, so the caller may keep it.
func (e entry) meter() string {
	end := headerSize + e.keyLen() - 2
	n := int(le.Uint16(e[end:]))
	return unsafe.String(&e[end-n], n)
}

func (e entry) data() []byte {
	n := e.dataLen()
	return e[headerSize+e.keyLen():][:n:n]
}

func (e entry) setUpdated(at clock.Instant) { le.PutUint64(e.header()[atUpdated:], uint64(at)) }
func (e entry) setExpires(at clock.Instant) { le.PutUint64(e.header()[atExpires:], uint64(at)) }

// setKind also clears the flags.
func (e entry) setKind(kind uint32) { le.PutUint32(e.header()[atKind:], kind<<flagBits) }

func (e entry) is(flag byte) bool { return e[atKind]&flag != 0 }

func (e entry) mark(flag byte, on bool) {
	e[atKind] &^= flag
	if on {
		e[atKind] |= flag
	}
}

// init writes the key of a new entry and its own meter, if any. The rest of the slice becomes its data capacity.
func (e entry) init(key, meter string) {
	n := len(key) + meterSize(meter)
	le.PutUint16(e.header()[atKeyLen:], uint16(n))
	le.PutUint32(e.header()[atDataLen:], uint32(len(e)-headerSize-n))
	copy(e[headerSize:], key)
	if meter != "" {
		e.mark(ownMeter, true)
		copy(e[headerSize+len(key):], meter)
		le.PutUint16(e[headerSize+n-2:], uint16(len(meter)))
	}
}

// resize sets the length of the data. It returns false if n bytes do not fit, or would waste too much space.
func (e entry) resize(n int) bool {
	slack := e.capacity() - n
	if slack < 0 || slack > min(128+n, math.MaxUint16) {
		return false
	}
	le.PutUint16(e.header()[atSlack:], uint16(slack))
	le.PutUint32(e.header()[atDataLen:], uint32(n))
	return true
}

// forward stores the location of its copy in an entry of a discarded arena.
func (e entry) forward(place uint32) { le.PutUint32(e.header()[atUpdated:], place) }
func (e entry) forwarded() uint32    { return le.Uint32(e.header()[atUpdated:]) }
