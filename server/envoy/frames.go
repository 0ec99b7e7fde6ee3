package envoy

import "encoding/binary"

const (
	// callBytes is what an open call counts: its stream, its goroutine, its headers and its answer.
	callBytes = 32 << 10
	// frameBytes is what gRPC needs to queue a DATA frame, however small it is.
	frameBytes = 128
)

// These are from RFC 9113, sections 3.4, 4 and 6.
const (
	prefaceSize     = 24
	frameHeaderSize = 9
	maxFrameSize    = 16 << 10

	dataFrame, headersFrame, resetFrame = 0, 1, 3
	endStreamFlag                       = 1
)

// calls follows the open calls of a connection by the headers of its HTTP/2 frames.
//
// The hooks of gRPC cannot do that. They see neither a message that is half sent, nor an answer that the client does
// not read. A client could make a node keep both without being counted.
type calls struct {
	in, out frames
	open    map[uint32]int // what each call counts, by its stream
	bytes   int            // the sum of open
	newest  uint32         // the last stream that was opened
	checked uint32         // newest at the last check for slow calls
}

func newCalls() calls { return calls{in: frames{skip: prefaceSize}, open: map[uint32]int{}} }

// received takes the next bytes from the client.
func (c *calls) received(b []byte) {
	c.in.scan(b, func(f frame) {
		switch {
		case f.kind == headersFrame && f.stream > c.newest:
			c.newest = f.stream
			c.add(f.stream, callBytes)
		case f.kind == dataFrame && c.open[f.stream] > 0:
			c.add(f.stream, frameBytes+min(4*f.size, maxFrameSize)) // the buffers of gRPC have 1, 4 or 16 KiB
		case f.kind == resetFrame:
			c.end(f.stream)
		}
	})
}

// sent takes the next bytes for the client.
func (c *calls) sent(b []byte) {
	c.out.scan(b, func(f frame) {
		isTrailer := f.kind == headersFrame && f.flags&endStreamFlag != 0
		if isTrailer || f.kind == resetFrame {
			c.end(f.stream)
		}
	})
}

func (c *calls) add(stream uint32, bytes int) {
	c.open[stream] += bytes
	c.bytes += bytes
}

func (c *calls) end(stream uint32) {
	c.bytes -= c.open[stream]
	delete(c.open, stream)
}

// handshakeDone reports whether the client's first frame has arrived. It ends the handshake of HTTP/2.
func (c *calls) handshakeDone() bool {
	firstIsWhole := c.in.begun == 1 && c.in.skip == 0
	return firstIsWhole || c.in.begun > 1
}

// anyOpenSinceLastCheck reports whether a call was open already when this method ran last.
func (c *calls) anyOpenSinceLastCheck() bool {
	before := c.checked
	c.checked = c.newest
	for stream := range c.open {
		if stream <= before {
			return true
		}
	}
	return false
}

// frame is the header of an HTTP/2 frame.
type frame struct {
	size        int
	kind, flags byte
	stream      uint32
}

// frames finds the frames in one direction of a connection, however the bytes are split.
type frames struct {
	skip   int // bytes before the next header
	header [frameHeaderSize]byte
	filled int
	begun  uint64 // frames so far
}

func (s *frames) scan(b []byte, found func(frame)) {
	for len(b) > s.skip {
		b = b[s.skip:]
		s.skip = 0
		n := copy(s.header[s.filled:], b)
		b = b[n:]
		s.filled += n
		if s.filled < frameHeaderSize {
			return
		}
		s.filled = 0
		s.skip = int(binary.BigEndian.Uint32(s.header[:]) >> 8)
		s.begun++
		stream := binary.BigEndian.Uint32(s.header[5:]) &^ (1 << 31)
		found(frame{size: s.skip, kind: s.header[3], flags: s.header[4], stream: stream})
	}
	s.skip -= len(b)
}
