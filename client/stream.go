package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/connections"
	"github.com/jatah-io/jatah/internal/lib/web"
)

const (
	// streamLifetime bounds the use of a stream, so that balancers can move it, its placement stays fresh, and an
	// unused Client holds none. It is below the 30 s after which some balancers cut an upgraded connection.
	streamLifetime = 20 * time.Second
	// trustedIdle is how long after an answer a stream is taken to be open. A crash during a batch makes its takes
	// uncertain anyway, so a look at the socket would gain next to nothing then.
	trustedIdle = 200 * time.Microsecond
)

// A batchStream carries one batch at a time; see [web.StreamProtocol]. The goroutine that writes also reads, whereas
// net/http passes each request through two others. It is not safe for concurrent use.
type batchStream struct {
	conn      net.Conn // for deadlines
	body      io.ReadWriteCloser
	in        *bufio.Reader
	frame     []byte
	placement *web.Placement
	ends      time.Time
	usedAt    time.Time
}

// dialStream upgrades a connection to an address. It returns nil after any failure, which a POST will show too.
func (c *Client) dialStream(at int) *batchStream {
	s := &batchStream{ends: time.Now().Add(streamLifetime)}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { s.conn = info.Conn },
	})
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, c.addrs[at]+web.StreamPath, nil) // New has checked it
	c.setHeaders(req, c.token.header())
	req.Header.Set("Connection", "Upgrade, TE")
	req.Header.Set("Upgrade", web.StreamProtocol)
	req.Header.Set("TE", "deflate;q=0") // asks for nothing; the node sees a proxy if this header is gone
	resp, err := c.http.Do(req)
	if err != nil {
		return nil
	}
	if s.body, _ = resp.Body.(io.ReadWriteCloser); s.body != nil { // only a 101 has such a body
		s.in = bufio.NewReaderSize(s.body, 16<<10)
		_ = s.conn.SetDeadline(time.Now().Add(c.timeout))
		if hello, err := s.read(); err == nil && json.Unmarshal(hello, &s.placement) == nil {
			time.AfterFunc(streamLifetime+(1+correctionFactor)*c.timeout, s.close) // no batch can be on it then
			return s
		}
	}
	_ = resp.Body.Close()
	return nil
}

// usable reports whether a stream may get another batch. Without a look at the socket, the first take after a crash
// would be uncertain, although no node has got it.
func (s *batchStream) usable(now time.Time) bool {
	if !now.Before(s.ends) || s.in.Buffered() > 0 {
		return false
	}
	return now.Sub(s.usedAt) < trustedIdle || connections.Quiet(s.conn)
}

// exchange sends a batch, and returns the response, which is valid until the stream is used again. The response is
// empty if the node has not acted on the batch. Unless the result is a response, the stream must be closed.
func (s *batchStream) exchange(ctx context.Context, deadline time.Time, takes []*take) (response []byte, err error) {
	_ = s.conn.SetDeadline(deadline)
	if ctx.Done() != nil {
		stop := context.AfterFunc(ctx, s.close)
		defer func() {
			if !stop() {
				s.ends = time.Time{}
			}
			if err != nil {
				err = cmp.Or(ctx.Err(), err)
			}
		}()
	}
	s.frame = web.EndFrame(appendBatch(web.BeginFrame(s.frame), takes, false))
	if n, err := s.body.Write(s.frame); err != nil && n < len(s.frame) {
		return nil, nil // a part of a frame has no effect
	}
	return s.read()
}

var errHugeFrame = errors.New("its frame is larger than 16 MiB")

// read returns the content of the next frame.
func (s *batchStream) read() ([]byte, error) {
	head, err := s.in.Peek(web.FrameHead)
	if err != nil {
		return nil, err
	}
	size := web.FrameSize(head)
	if size > maxResponse {
		return nil, errHugeFrame
	}
	whole := web.FrameHead + int(size)
	s.frame = slices.Grow(s.frame[:0], whole)[:whole]
	_, err = io.ReadFull(s.in, s.frame)
	return s.frame[web.FrameHead:], err
}

// close may be called at any time. It never blocks, whereas closing TLS in good order would write to the node.
func (s *batchStream) close() { _ = connections.Socket(s.conn).Close() }
