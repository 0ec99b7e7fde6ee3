package httpserver

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/jatah-io/jatah/internal/lib/connections"
)

// These numbers estimate what a connection holds, in bytes.
const (
	// headerWeight is for one byte that net/http has read and no handler has seen. An empty header field of six bytes
	// becomes an entry of a map. maxUnparsed is the most that MaxHeaderBytes can become.
	headerWeight = 16
	maxUnparsed  = 1280 << 10
	// fieldBytes is for a header field of a running request, without its text.
	fieldBytes = 96
	// http2Bytes is for the goroutines, tables and frame buffers of a connection. streamBytes is for each request.
	http2Bytes  = 96 << 10
	streamBytes = 24 << 10
)

// meter follows the connections of a server that come from a [connections.Pool].
type meter struct {
	conns sync.Map // from the net.Conn that net/http knows to its *Memory
}

// Memory counts the memory of a running request. With HTTP/1, all requests of a connection use the same one.
// The methods do nothing on nil, which stands for a request that came from another listener.
type Memory struct {
	conn   *connections.Conn
	hold   connections.Hold
	header int  // bytes for the request without its body and its response
	http2  bool // the connection counts http2Bytes

	unread    int64 // bytes of the Content-Length that the handler has not read
	bodyEnded bool  // a read of the body has returned an error, such as io.EOF
}

type memoryKey struct{}

// MemoryOf returns the Memory of the request to which ctx belongs, or nil.
func MemoryOf(ctx context.Context) *Memory {
	m, _ := ctx.Value(memoryKey{}).(*Memory)
	return m
}

// open is the ConnContext of the server.
func (mt *meter) open(ctx context.Context, nc net.Conn) context.Context {
	raw := nc
	secure, isTLS := nc.(*tls.Conn)
	if isTLS {
		raw = secure.NetConn()
	}
	conn, ok := raw.(*connections.Conn)
	if !ok {
		return ctx
	}
	if isTLS {
		conn.BeginHandshake()
	}
	conn.MeterInput(headerWeight, maxUnparsed)
	m := &Memory{conn: conn, hold: conn.Hold()}
	mt.conns.Store(nc, m)
	return context.WithValue(ctx, memoryKey{}, m)
}

// changed is the ConnState of the server. A connection becomes active when net/http has stopped reading a header,
// and with HTTP/2 also at the start.
func (mt *meter) changed(nc net.Conn, state http.ConnState) {
	switch state {
	case http.StateClosed, http.StateHijacked:
		mt.conns.Delete(nc)
	case http.StateActive:
		if m, ok := mt.conns.Load(nc); ok {
			m.(*Memory).activate(nc)
		}
	case http.StateIdle:
		if m, ok := mt.conns.Load(nc); ok {
			m.(*Memory).releaseBody()
		}
	}
}

// releaseBody stops counting the rest of the last body. net/http has read and discarded it.
func (m *Memory) releaseBody() {
	if m.unread > 0 {
		m.conn.Consume(int(min(m.unread, maxUnparsed)))
	}
}

func (m *Memory) activate(nc net.Conn) {
	m.conn.EndHandshake()
	if m.http2 {
		return
	}
	if isHTTP2(nc) {
		m.http2 = true
		m.conn.AddFixed(http2Bytes)
		return
	}
	if m.conn.Err() != nil {
		closeOverloaded(nc)
	}
}

// metered counts each request against its connection's memory while next serves it.
func metered(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m := MemoryOf(r.Context())
		if m == nil {
			next.ServeHTTP(w, r)
			return
		}
		text, fields := headerSize(r)
		header := 2*text + fields*fieldBytes
		if r.ProtoMajor == 2 {
			m = &Memory{conn: m.conn, hold: m.conn.Hold()}
			r = r.WithContext(context.WithValue(r.Context(), memoryKey{}, m))
			header += streamBytes
		}
		m.header = header
		m.unread = r.ContentLength
		m.bodyEnded = false
		m.conn.Used()
		m.conn.Consume(text)
		defer m.release()
		if m.Reserve(0) != nil {
			rejectOverloaded(w, r)
			return
		}
		next.ServeHTTP(w, r)
		m.discardBody(r)
	})
}

// discardBody reads the rest of a body, so that it stops counting. Nothing else tells how much arrives of a chunked
// body, or of a body in HTTP/2. In HTTP/1, net/http would also wait for the rest before it answers.
func (m *Memory) discardBody(r *http.Request) {
	leftToLibrary := r.ProtoMajor == 1 && r.ContentLength > 0 // see releaseBody
	awaitsContinue := len(r.Header["Expect"]) > 0             // net/http closes such a connection
	nothingLeft := m.bodyEnded || r.ContentLength == 0
	if nothingLeft || leftToLibrary || awaitsContinue {
		return
	}
	_ = m.Reserve(0) // after an eviction, the read fails
	buffer := make([]byte, 4<<10)
	for discarded := 0; discarded < MaxBody && !m.bodyEnded; {
		n, _ := m.Read(r.Body, buffer)
		discarded += n
	}
}

// headerSize returns the least number of bytes that the header has had in HTTP/1, and the number of its fields.
func headerSize(r *http.Request) (text, fields int) {
	text = len(r.Method) + len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		fields += len(values)
		for _, value := range values {
			text += len(name) + len(value) + len(":\n")
		}
	}
	return text, fields
}

// Reserve says how many bytes the request holds for its body and its response. They count until the handler returns.
// It fails if the connection was evicted. Then respond with 503 and [Overloaded].
func (m *Memory) Reserve(bytes int) error {
	if m == nil {
		return nil
	}
	return m.hold.Set(m.header + bytes)
}

// release stops counting the request.
func (m *Memory) release() {
	_ = m.hold.Set(0) // an error means that the connection was evicted, which no longer matters
}

// Read reads from the body of the request. Those bytes no longer count as input of the connection.
func (m *Memory) Read(body io.Reader, b []byte) (int, error) {
	n, err := body.Read(b)
	if m != nil {
		m.unread -= int64(n)
		m.bodyEnded = err != nil
		m.conn.Consume(n)
	}
	return n, err
}

// Identify attributes the connection to the token's caller, because eviction picks the caller that holds most.
func (m *Memory) Identify(token string) {
	if m != nil {
		m.conn.Identify(token)
	}
}
