package rpcstatus

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"
	"strings"
)

// A frame begins with one byte of flags and four of length.
const (
	prefixSize = 5

	compressed = 0x01
	connectEnd = 0x02 // the frame has JSON with the error, if there is one
	webEnd     = 0x80 // the frame has the trailers, written like HTTP/1 headers
)

// maxEnd bounds the last frame, both before and after decompression.
const maxEnd = 64 << 10

// A Body follows the frames of a response in gRPC-Web or of a Connect stream, and keeps the one with the result.
type Body struct {
	endFlag byte
	prefix  [prefixSize]byte // of the current frame
	filled  int              // bytes of prefix
	left    int64            // bytes of the current frame's payload that are still to come
	end     []byte
}

// NewBody returns a Body for a response, or nil if its protocol has no result in the body.
func NewBody(status int, head http.Header) *Body {
	switch t := contentType(head); {
	case status == http.StatusInternalServerError && t == "application/json": // a unary call of Connect has no frames
		return &Body{endFlag: connectEnd, prefix: [prefixSize]byte{connectEnd}, filled: prefixSize}
	case strings.HasPrefix(t, connectType):
		return &Body{endFlag: connectEnd}
	case strings.HasPrefix(t, webType) && !strings.HasPrefix(t, webType+"-text"): // the text form is in base64
		return &Body{endFlag: webEnd}
	}
	return nil
}

// Scan reads the next bytes of the body.
func (b *Body) Scan(p []byte) {
	for len(p) > 0 {
		if b.filled < prefixSize {
			n := copy(b.prefix[b.filled:], p)
			b.filled += n
			b.left, p = int64(binary.BigEndian.Uint32(b.prefix[1:])), p[n:]
			continue
		}
		if b.atEnd() {
			b.end = append(b.end, p[:min(len(p), maxEnd-len(b.end))]...)
			return
		}
		n := min(b.left, int64(len(p)))
		b.left, p = b.left-n, p[n:]
		if b.left == 0 {
			b.filled = 0
		}
	}
}

// IsUnknown reports whether the body is that of a unary call of Connect with the code Unknown. It reads only the
// beginning, because the caller may be able to lengthen the message beyond maxEnd. b may be nil.
func (b *Body) IsUnknown() bool {
	return b != nil && bytes.HasPrefix(b.end, []byte(`{"code":"unknown"`))
}

func (b *Body) atEnd() bool { return b.filled == prefixSize && b.prefix[0]&b.endFlag != 0 }

func (b *Body) result() (number int, known bool) {
	if !b.atEnd() {
		return 0, false
	}
	end := b.end
	if b.prefix[0]&compressed != 0 {
		r, err := gzip.NewReader(bytes.NewReader(end))
		if err != nil {
			return 0, false
		}
		if end, err = io.ReadAll(io.LimitReader(r, maxEnd)); err != nil {
			return 0, false
		}
	}
	if b.endFlag == connectEnd {
		return ofConnectEnd(end)
	}
	for line := range strings.Lines(string(end)) {
		if name, value, _ := strings.Cut(line, ":"); strings.EqualFold(name, "grpc-status") {
			return ofNumber(value)
		}
	}
	return 0, false
}

func ofConnectEnd(text []byte) (number int, known bool) {
	var end struct{ Error *struct{ Code string } }
	if err := json.Unmarshal(text, &end); err != nil {
		return 0, false
	}
	if end.Error == nil {
		return OK, true
	}
	return ofName(end.Error.Code), true
}
