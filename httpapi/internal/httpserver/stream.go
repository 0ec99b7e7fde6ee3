package httpserver

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// streamLifetime bounds a stream, so that a frame needs no deadline of its own. Our clients leave long before.
const streamLifetime = time.Minute

// A Stream is an upgraded connection that carries frames; see [web.StreamProtocol]. It counts against the bounds on
// connections and memory as its request did. It is not safe for concurrent use.
type Stream struct {
	conn     net.Conn
	in       *bufio.Reader
	memory   *Memory
	stopping context.Context
	head     [web.FrameHead]byte
	content  io.LimitedReader
	broken   bool // the caller has left, or an answer was lost
}

// OffersStreams reports whether [Upgrade] can work on the connection of r. It needs [Serve], because
// http.Server.Shutdown knows nothing of upgraded connections, and would leave their callers in doubt.
//
// So would a proxy. At a reload it lets requests finish, but it cuts upgraded connections with their batches in flight:
// Caddy at once, and HAProxy after hard-stop-after.
func OffersStreams(r *http.Request) bool {
	c, served := r.Context().Value(trackedConnKey{}).(*trackedConn)
	return served && r.ProtoMajor == 1 && r.ProtoMinor == 1 && c.stopper.stopping.Err() == nil && !isProxied(r.Header)
}

// isProxied reports whether a request has passed an HTTP proxy. X-Forwarded-Proto is no sign, because the sidecars of a
// mesh add it, and they keep their connections. HAProxy adds no header by default. But it removes TE, which holds for
// one hop only, so our clients send that header, and the option that names it in Connection.
func isProxied(head http.Header) bool {
	lostTE := head["Te"] == nil && hasToken(head["Connection"], "TE")
	return lostTE || head["X-Forwarded-For"] != nil || head["Forwarded"] != nil || head["Via"] != nil
}

// hasToken reports whether the lines of a header list a token, in any letter case.
func hasToken(lines []string, token string) bool {
	listed := userinput.List(strings.Join(lines, ","), ",")
	return slices.ContainsFunc(listed, func(one string) bool { return strings.EqualFold(one, token) })
}

// Upgrade turns the connection of r into a stream, calls serve, and ends the stream. If that is not possible, it
// returns false and has written nothing.
func Upgrade(w http.ResponseWriter, r *http.Request, serve func(*Stream)) bool {
	// RFC 9110, section 7.8: Upgrade lists protocols, and is meant for this hop only if Connection names it.
	asks := hasToken(r.Header["Upgrade"], web.StreamProtocol) && hasToken(r.Header["Connection"], "Upgrade")
	if !asks || r.ContentLength != 0 || !OffersStreams(r) {
		return false
	}
	stop := r.Context().Value(trackedConnKey{}).(*trackedConn).stopper
	stop.streams.Add(1) // before the stopper forgets the connection, so that a stop waits for it at all times
	defer stop.streams.Add(-1)
	conn, buffers, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(streamLifetime))
	_ = conn.SetWriteDeadline(time.Now().Add(streamLifetime + writeTimeout))
	defer context.AfterFunc(stop.stopping, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	defer context.AfterFunc(stop.stopped, func() { _ = conn.Close() })()

	s := &Stream{conn: conn, in: buffers.Reader, memory: MemoryOf(r.Context()), stopping: stop.stopping}
	s.Write([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + web.StreamProtocol +
		"\r\n\r\n"))
	serve(s)
	_ = s.memory.Reserve(0)
	if s.Write(web.BeginFrame(nil)); !s.broken {
		// Closing a socket with unread data resets it, which can discard the empty frame before the caller has read it.
		time.Sleep(inFlightGrace)
	}
	return true
}

// Next waits for a frame, and returns a reader of its content, or nil if the stream must end. Read it to its end, with
// [Memory.Read]. A frame that is cut off ends with another error than io.EOF.
func (s *Stream) Next() io.Reader {
	if s.broken || s.memory.Reserve(0) != nil {
		return nil
	}
	_, err := io.ReadFull(s.in, s.head[:])
	s.broken = errors.Is(err, io.EOF)
	s.content = io.LimitedReader{R: s.in, N: web.FrameSize(s.head[:])}
	if err != nil || s.content.N > MaxBody || s.stopping.Err() != nil {
		return nil
	}
	if s.memory != nil {
		s.memory.conn.Used()
		s.memory.conn.Consume(web.FrameHead)
	}
	return (*frameContent)(&s.content)
}

// Write sends whole frames. After a failure it sends nothing more, because an empty frame would then say that a batch
// has not counted.
func (s *Stream) Write(frames []byte) {
	if !s.broken {
		_, err := s.conn.Write(frames)
		s.broken = err != nil
	}
}

// frameContent tells the end of a frame from the end of the connection.
type frameContent io.LimitedReader

func (c *frameContent) Read(b []byte) (int, error) {
	n, err := (*io.LimitedReader)(c).Read(b)
	switch {
	case c.N == 0:
		return n, io.EOF
	case errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}
