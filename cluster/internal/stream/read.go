package stream

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
)

// Receive passes each message to handle, which must not retain the bytes of a Packet. When the stream ends or handle
// fails, Receive closes the stream and returns that error. Call it once.
func (s *Stream) Receive(handle func(Type, []byte) error) error {
	defer s.Close()
	r := reader{e: s.e, in: bufio.NewReader(s.conn), handle: handle}
	defer r.dropPartial()
	for {
		if err := r.next(); err != nil {
			return err
		}
		s.silent.Store(0)
	}
}

// reader turns records into messages.
type reader struct {
	e      *Endpoint
	in     *bufio.Reader
	handle func(Type, []byte) error

	record   []byte
	partial  []byte // the pieces of a large message so far
	skipping bool   // that message is being dropped
}

// next reads and handles one record.
func (r *reader) next() error {
	first, err := r.in.ReadByte()
	if err != nil {
		return err
	}
	size, err := binary.ReadUvarint(r.in)
	if err != nil {
		return err
	}
	if size > maxRecord {
		return errMalformed
	}
	r.record = slices.Grow(reuse(r.record), int(size))[:size]
	if _, err := io.ReadFull(r.in, r.record); err != nil {
		return err
	}
	switch typ := Type(first &^ (flagPiece | flagLast)); {
	case first&flagPiece != 0:
		return r.addPiece(typ, first&flagLast != 0)
	case typ == Packet && size > 0:
		return r.handle(Packet, r.record)
	}
	return nil
}

// addPiece adds the record to a large message, and handles that message after its last piece.
func (r *reader) addPiece(typ Type, last bool) error {
	size := len(r.partial) + len(r.record)
	more := charged(size) - charged(len(r.partial))
	switch {
	case r.skipping:
	case size > maxMessage:
		return errMalformed
	case more == 0 || r.e.partial.take(more):
		r.partial = append(r.partial, r.record...)
	case typ != Packet: // it must not be lost, and the next stream will bring it again
		return errQueueFull
	default:
		r.e.cfg.Drop()
		r.dropPartial()
		r.skipping = true
	}
	if !last {
		return nil
	}
	defer r.dropPartial()
	if r.skipping {
		return nil
	}
	return r.handle(typ, r.partial)
}

func (r *reader) dropPartial() {
	r.e.partial.give(charged(len(r.partial)))
	r.partial, r.skipping = nil, false
}
