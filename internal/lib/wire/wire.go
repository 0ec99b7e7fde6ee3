// Package wire encodes and decodes all messages and files as msgpack.
//
// It wraps vmihailenco/msgpack. Writing cannot fail. A Reader retains its first error, so callers check once at the
// end, and it rejects any length that exceeds its input, so it is safe on untrusted data.
//
// # Adding fields
//
// Fields are positional and are enclosed in length-prefixed groups; see [Writer.Begin]. Every message, list item and
// struct passed to [Marshal] is a group. Two versions stay compatible if a new field is appended to its group and its
// zero value means the previous behavior: an older reader skips the field, and a newer reader gets zero from an older
// writer.
package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
	"unsafe"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// ErrMalformed is wrapped by every error that a Reader finds itself.
var ErrMalformed = errors.New("wire: malformed message")

// Writer appends values to a buffer, each in its shortest form. The zero value is ready, and a Writer that is used
// again does not allocate. Not safe for concurrent use.
type Writer struct {
	buf buffer
	enc *msgpack.Encoder
}

// buffer is an io.Writer that never fails.
type buffer []byte

func (b *buffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	return len(p), nil
}

func (b *buffer) WriteByte(c byte) error {
	*b = append(*b, c)
	return nil
}

// encoder makes a new encoder for a Writer that is new or was moved.
func (w *Writer) encoder() *msgpack.Encoder {
	if w.enc == nil || w.enc.Writer().(*buffer) != &w.buf {
		w.enc = msgpack.NewEncoder(&w.buf)
	}
	return w.enc
}

// Reset empties the buffer and keeps its memory.
func (w *Writer) Reset() { w.Truncate(0) }

// Truncate keeps the first n bytes.
func (w *Writer) Truncate(n int) { w.buf = w.buf[:n] }

// Grow makes room for n more bytes, so that a long message is not copied again and again as it grows.
func (w *Writer) Grow(n int) { w.buf = slices.Grow(w.buf, n) }

// Bytes returns the encoded data, which is valid until the next Reset or Truncate.
func (w *Writer) Bytes() []byte { return w.buf }

// Len is the number of bytes written.
func (w *Writer) Len() int { return len(w.buf) }

// Uint writes 1 to 9 bytes.
func (w *Writer) Uint(v uint64) { _ = w.encoder().EncodeUint(v) }

// Int writes 1 to 9 bytes.
func (w *Writer) Int(v int64) { _ = w.encoder().EncodeInt(v) }

// Duration writes d like an Int, in nanoseconds.
func (w *Writer) Duration(d time.Duration) { w.Int(int64(d)) }

// Instant writes t like an Int, in nanoseconds since the Unix epoch.
func (w *Writer) Instant(t clock.Instant) { w.Int(int64(t)) }

// Bool writes 1 byte.
func (w *Writer) Bool(v bool) { _ = w.encoder().EncodeBool(v) }

// Float writes 9 bytes.
func (w *Writer) Float(v float64) { _ = w.encoder().EncodeFloat64(v) }

// String writes s after a length of 1 to 5 bytes.
func (w *Writer) String(s string) { _ = w.encoder().EncodeString(s) }

// Blob writes b after a length of 2 to 5 bytes.
func (w *Writer) Blob(b []byte) {
	_ = w.encoder().EncodeBytesLen(len(b))
	w.Raw(b)
}

// Array writes the header of n values, in 1 to 5 bytes.
func (w *Writer) Array(n int) { _ = w.encoder().EncodeArrayLen(n) }

// Raw appends b as it is, such as the values of another Writer.
func (w *Writer) Raw(b []byte) { w.buf = append(w.buf, b...) }

// Reader reads values in the order in which they were written. After an error all values are zero. The zero value has
// no input, and a Reader that is used again allocates only in String. Not safe for concurrent use. Do not copy a Reader
// between Reset and the last read.
type Reader struct {
	all     []byte // what src reads: the input, or a part of it
	src     bytes.Reader
	dec     msgpack.Decoder
	err     error
	inGroup bool
}

// Reset starts reading b and clears the error.
func (r *Reader) Reset(b []byte) {
	r.err = nil
	r.inGroup = false
	r.use(b)
	r.dec.Reset(&r.src)
}

func (r *Reader) use(b []byte) {
	r.all = b
	r.src.Reset(b)
}

func (r *Reader) unread() []byte { return r.all[len(r.all)-r.src.Len():] }

// More reports whether input remains and no error has occurred.
func (r *Reader) More() bool { return r.src.Len() > 0 }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail stops reading with err, unless err is nil or an error has already occurred.
func (r *Reader) Fail(err error) {
	if r.err == nil && err != nil {
		r.err = err
		r.src.Reset(nil)
	}
}

func (r *Reader) malformed(err error) {
	if r.err == nil && err != nil {
		r.Fail(fmt.Errorf("%w: %w", ErrMalformed, err))
	}
}

func read[T any](r *Reader, decode func(*msgpack.Decoder) (T, error)) (zero T) {
	if !r.More() {
		if !r.inGroup {
			r.malformed(io.ErrUnexpectedEOF)
		}
		return zero
	}
	v, err := decode(&r.dec)
	if err != nil {
		r.malformed(err)
		return zero
	}
	return v
}

// Uint reads an integer. A negative one wraps around.
func (r *Reader) Uint() uint64 { return read(r, (*msgpack.Decoder).DecodeUint64) }

// Int reads an integer. One above MaxInt64 wraps around.
func (r *Reader) Int() int64 { return read(r, (*msgpack.Decoder).DecodeInt64) }

// Duration reads what Writer.Duration wrote.
func (r *Reader) Duration() time.Duration { return time.Duration(r.Int()) }

// Instant reads what Writer.Instant wrote.
func (r *Reader) Instant() clock.Instant { return clock.Instant(r.Int()) }

// Bool reads a boolean.
func (r *Reader) Bool() bool { return read(r, (*msgpack.Decoder).DecodeBool) }

// Float reads a number, which may be NaN or infinite.
func (r *Reader) Float() float64 { return read(r, (*msgpack.Decoder).DecodeFloat64) }

// String reads a string and copies it.
func (r *Reader) String() string { return string(r.Blob()) }

// View reads a string without a copy. The string is valid only while the input does not change.
func (r *Reader) View() string {
	b := r.Blob()
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Blob reads bytes without a copy. Appending to them does not touch the input. An empty blob is nil.
func (r *Reader) Blob() []byte {
	n := r.length((*msgpack.Decoder).DecodeBytesLen)
	if n == 0 {
		return nil
	}
	end, _ := r.src.Seek(int64(n), io.SeekCurrent)
	return r.all[int(end)-n : end : end]
}

// Array reads how many values follow. The result never exceeds the number of bytes left.
func (r *Reader) Array() int { return r.length((*msgpack.Decoder).DecodeArrayLen) }

func (r *Reader) length(decode func(*msgpack.Decoder) (int, error)) int {
	n := read(r, decode)
	if n > r.src.Len() || n < -1 { // -1 is nil; less is an overflow of 32 bits
		r.malformed(io.ErrUnexpectedEOF)
		return 0
	}
	return max(n, 0)
}
