package wire

import (
	"encoding/binary"
	"errors"
	"slices"
)

// GroupCode is the first byte of a group, followed by its length as a varint. msgpack leaves this code unused.
const GroupCode = 0xc1

// NotSupported is the whole reply to a message of an unknown kind. The message was not carried out.
const NotSupported = "\xc0"

// ErrNotSupported means that a message requires a feature of a later version.
var ErrNotSupported = errors.New("not supported by this version")

// Begin opens a group of fields. Pass the result to End. Groups may be nested.
func (w *Writer) Begin() (start int) {
	w.buf = append(w.buf, GroupCode, 0)
	return len(w.buf)
}

// End closes a group. A group of less than 128 bytes costs two bytes more than its fields.
func (w *Writer) End(start int) {
	size := len(w.buf) - start
	if size < 0x80 {
		w.buf[start-1] = byte(size)
		return
	}
	var length [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(length[:], uint64(size))
	w.buf = slices.Replace(w.buf, start-1, start, length[:n]...)
}

// Outer is the position at which a Reader resumes after a group.
type Outer struct {
	rest    []byte
	inGroup bool
}

// Begin enters a group. Pass the result to End. Until then More and all reads see only the fields of the group, and
// each read beyond its last field gives zero. So a group that is missing from another group is empty.
func (r *Reader) Begin() Outer {
	outer := Outer{rest: r.unread(), inGroup: r.inGroup}
	var fields []byte
	if len(outer.rest) > 0 || !r.inGroup {
		var ok bool
		fields, outer.rest, ok = CutGroup(outer.rest)
		if !ok {
			r.malformed(errNoGroup)
		}
	}
	r.inGroup = true
	r.use(fields)
	return outer
}

var errNoGroup = errors.New("a group is missing or incomplete")

// End leaves a group. It skips the fields that a later version has added.
func (r *Reader) End(outer Outer) {
	r.inGroup = outer.inGroup
	if r.err == nil {
		r.use(outer.rest)
	}
}

// Unknown returns the fields of the group that have not been read, without a copy. Call it just before End.
func (r *Reader) Unknown() Unknown { return r.unread() }

// CutGroup returns the fields of the group with which b begins, and the bytes after it.
func CutGroup(b []byte) (fields, rest []byte, ok bool) {
	if len(b) == 0 || b[0] != GroupCode {
		return nil, nil, false
	}
	size, n := binary.Uvarint(b[1:])
	if n <= 0 || size > uint64(len(b)-1-n) {
		return nil, nil, false
	}
	b = b[1+n:]
	return b[:size], b[size:], true
}
