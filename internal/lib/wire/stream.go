package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"

	"github.com/vmihailenco/msgpack/v5"
)

// Stream reads input that is too large for memory, and holds only its latest value. After an error all values are zero.
// It is not safe for concurrent use.
type Stream struct {
	src   *bufio.Reader
	dec   *msgpack.Decoder
	value bytes.Buffer // grows with the bytes that arrive, so a false length allocates nothing
	err   error
}

// NewStream returns a Stream that may read beyond the last value that it is asked for.
func NewStream(from io.Reader) *Stream {
	src := bufio.NewReader(from)
	return &Stream{src: src, dec: msgpack.NewDecoder(src)}
}

// Err returns the first error.
func (s *Stream) Err() error { return s.err }

// Fail stops reading with err, unless err is nil or an error has already occurred.
func (s *Stream) Fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

func next[T any](s *Stream, decode func() (T, error)) (zero T) {
	if s.err != nil {
		return zero
	}
	v, err := decode()
	if err != nil {
		s.err = fmt.Errorf("%w: %w", ErrMalformed, err)
		return zero
	}
	return v
}

// Uint reads an integer. A negative one wraps around.
func (s *Stream) Uint() uint64 { return next(s, s.dec.DecodeUint64) }

// Bool reads a boolean.
func (s *Stream) Bool() bool { return next(s, s.dec.DecodeBool) }

// Blob reads bytes, which are valid until the next call of Blob or Group.
func (s *Stream) Blob() []byte {
	return next(s, func() ([]byte, error) {
		size, err := s.dec.DecodeBytesLen()
		if err != nil {
			return nil, err
		}
		return s.fill(nil, uint64(max(size, 0)))
	})
}

// Group calls read with a Reader whose only value is the next group. An error of that Reader stops the Stream.
func (s *Stream) Group(read func(*Reader)) {
	var in Reader
	in.Reset(next(s, func() ([]byte, error) {
		if code, _ := s.src.ReadByte(); code != GroupCode {
			return nil, errNoGroup
		}
		size, err := binary.ReadUvarint(s.src)
		if err != nil {
			return nil, err
		}
		return s.fill(binary.AppendUvarint([]byte{GroupCode}, size), size)
	}))
	read(&in)
	s.Fail(in.Err())
}

// fill returns the prefix and the next size bytes.
func (s *Stream) fill(prefix []byte, size uint64) ([]byte, error) {
	s.value.Reset()
	s.value.Write(prefix)
	_, err := io.CopyN(&s.value, s.src, int64(min(size, math.MaxInt64)))
	return s.value.Bytes(), err
}
