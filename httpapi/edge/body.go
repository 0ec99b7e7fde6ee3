package edge

import (
	"io"
	"net/http"
	"sync/atomic"
)

// bodyPeek holds the part of a body that was read to find the cost.
type bodyPeek struct {
	data []byte
	rest io.ReadCloser // the unread part
	err  error         // the error that ended rest, including io.EOF; nil if there may be more
}

// peek reads the start of the body and puts it back for the handler. whole reports that data is the entire body, at
// most bound bytes. Reading triggers "100 Continue". A body with a Content-Length above bound is not read.
func (q *Request) peek(bound int64) (data []byte, whole bool) {
	r := q.HTTP
	switch {
	case r.Body == nil || r.Body == http.NoBody:
		return nil, true
	case r.ContentLength > bound:
		return nil, false
	case q.body == nil:
		q.body = &bodyPeek{rest: r.Body}
		r.Body = &replay{peek: q.body}
	}
	b := q.body
	if b.err == nil && int64(len(b.data)) <= bound {
		more, err := io.ReadAll(io.LimitReader(b.rest, bound+1-int64(len(b.data))))
		b.data = append(b.data, more...)
		if err == nil && int64(len(b.data)) <= bound {
			err = io.EOF
		}
		b.err = err
	}
	return b.data, b.err == io.EOF && int64(len(b.data)) <= bound
}

// replay returns the peeked bytes and then the rest of the body. As in net/http, Close may run concurrently with Read.
type replay struct {
	peek   *bodyPeek
	off    int
	closed atomic.Bool
}

func (r *replay) Read(p []byte) (int, error) {
	if r.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	if r.off < len(r.peek.data) {
		n := copy(p, r.peek.data[r.off:])
		if r.off += n; r.off == len(r.peek.data) {
			r.peek.data, r.off = nil, 0 // frees the buffer during a long request
		}
		return n, nil
	}
	if r.peek.err != nil {
		return 0, r.peek.err
	}
	return r.peek.rest.Read(p)
}

func (r *replay) Close() error {
	r.closed.Store(true)
	return r.peek.rest.Close()
}
