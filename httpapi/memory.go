package httpapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/connections"
	"github.com/jatah-io/jatah/internal/web"
	"github.com/jatah-io/jatah/internal/web/auth"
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
	// bodyWeight is for one byte of the body's buffer: the byte, its copy in a key, and the buffer before it grew.
	bodyWeight = 3
	// valueBytes is for a value in the tree of a limit's definition, with the spare capacity and the stack that it needs.
	valueBytes = 384
	// itemBytes is for a take of a batch, with its decision or its problem.
	itemBytes = 640
)

// meter follows the connections of a server that come from [NewListener].
type meter struct {
	conns sync.Map // from the net.Conn that net/http knows to its *requestMemory
}

// requestMemory counts the memory of a running request. With HTTP/1, all requests of a connection use the same one.
// The methods do nothing on nil, which stands for a request that came from another listener.
type requestMemory struct {
	conn   *connections.Conn
	hold   connections.Hold
	header int  // bytes for the request without its body and its response
	http2  bool // the connection counts http2Bytes

	unread    int64 // bytes of the Content-Length that the handler has not read
	bodyEnded bool  // a read of the body has returned an error, such as io.EOF
}

type requestMemoryKey struct{}

func memoryOf(ctx context.Context) *requestMemory {
	m, _ := ctx.Value(requestMemoryKey{}).(*requestMemory)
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
	m := &requestMemory{conn: conn, hold: conn.Hold()}
	mt.conns.Store(nc, m)
	return context.WithValue(ctx, requestMemoryKey{}, m)
}

// changed is the ConnState of the server. A connection becomes active when net/http has stopped reading a header,
// and with HTTP/2 also at the start.
func (mt *meter) changed(nc net.Conn, state http.ConnState) {
	switch state {
	case http.StateClosed, http.StateHijacked:
		mt.conns.Delete(nc)
	case http.StateActive:
		if m, ok := mt.conns.Load(nc); ok {
			m.(*requestMemory).activate(nc)
		}
	case http.StateIdle:
		if m, ok := mt.conns.Load(nc); ok {
			m.(*requestMemory).releaseBody()
		}
	}
}

// releaseBody stops counting the rest of the last body. net/http has read and discarded it.
func (m *requestMemory) releaseBody() {
	if m.unread > 0 {
		m.conn.Consume(int(min(m.unread, maxUnparsed)))
	}
}

func (m *requestMemory) activate(nc net.Conn) {
	m.conn.EndHandshake()
	if m.http2 {
		return
	}
	if secure, ok := nc.(*tls.Conn); ok && secure.ConnectionState().NegotiatedProtocol == "h2" {
		m.http2 = true
		m.conn.AddFixed(http2Bytes)
		return
	}
	if m.conn.Err() != nil {
		closeOverloaded(nc)
	}
}

// closeOverloaded answers 503 on a raw connection, and closes it. No handler runs for an unfinished header.
func closeOverloaded(nc net.Conn) {
	writeLastResponse(nc, http.Header{"Retry-After": {"1"}}, overloaded())
	_ = nc.Close()
}

// writeLastResponse writes a problem to an HTTP/1 connection on which no handler runs.
func writeLastResponse(nc net.Conn, header http.Header, p *problem) {
	header.Set("Content-Type", web.ProblemContentType)
	body := append(appendProblem(nil, p), '\n')
	resp := http.Response{
		StatusCode: p.status, ProtoMajor: 1, ProtoMinor: 1, Close: true, Header: header,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	var whole bytes.Buffer
	_ = resp.Write(&whole)         // a buffer does not fail
	_, _ = nc.Write(whole.Bytes()) // the connection ends either way
}

// metered counts each request against its connection's memory while next serves it.
func metered(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m := memoryOf(r.Context())
		if m == nil {
			next.ServeHTTP(w, r)
			return
		}
		text, fields := headerSize(r)
		header := 2*text + fields*fieldBytes
		if r.ProtoMajor == 2 {
			m = &requestMemory{conn: m.conn, hold: m.conn.Hold()}
			r = r.WithContext(context.WithValue(r.Context(), requestMemoryKey{}, m))
			header += streamBytes
		}
		m.header = header
		m.unread = r.ContentLength
		m.bodyEnded = false
		m.conn.Used()
		m.conn.Consume(text)
		defer m.release()
		if p := m.reserve(0); p != nil {
			reject(w, r, p)
			return
		}
		next.ServeHTTP(w, r)
		m.discardBody(r)
	})
}

// discardBody reads the rest of a body, so that it stops counting. Nothing else tells how much arrives of a chunked
// body, or of a body in HTTP/2. In HTTP/1, net/http would also wait for the rest before it answers.
func (m *requestMemory) discardBody(r *http.Request) {
	leftToLibrary := r.ProtoMajor == 1 && r.ContentLength > 0 // see releaseBody
	awaitsContinue := len(r.Header["Expect"]) > 0             // net/http closes such a connection
	nothingLeft := m.bodyEnded || r.ContentLength == 0
	if nothingLeft || leftToLibrary || awaitsContinue {
		return
	}
	m.reserve(0)
	buffer := make([]byte, 4<<10)
	for discarded := 0; discarded < maxBody && !m.bodyEnded; {
		n, _ := m.read(r.Body, buffer)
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

// reserve says how many bytes the request holds for its body and its response. They count until the handler returns.
func (m *requestMemory) reserve(bytes int) *problem {
	if m == nil {
		return nil
	}
	if err := m.hold.Set(m.header + bytes); err != nil {
		return overloaded()
	}
	return nil
}

// release stops counting the request.
func (m *requestMemory) release() {
	_ = m.hold.Set(0) // an error means that the connection was evicted, which no longer matters
}

// read reads from the body of the request. Those bytes no longer count as input of the connection.
func (m *requestMemory) read(body io.Reader, b []byte) (int, error) {
	n, err := body.Read(b)
	if m != nil {
		m.unread -= int64(n)
		m.bodyEnded = err != nil
		m.conn.Consume(n)
	}
	return n, err
}

// identify attributes the connection to the token's caller, because eviction picks the caller that holds most.
func (m *requestMemory) identify(token *auth.Token) {
	if m != nil {
		m.conn.Identify(token.Name)
	}
}

// treeSize estimates the bytes of a parsed definition. A delimiter comes before each value.
func treeSize(text []byte) (size int) {
	for _, delimiter := range []byte(",:[{") {
		size += valueBytes * bytes.Count(text, []byte{delimiter})
	}
	return size
}

func overloaded() *problem {
	return &problem{slug: "overloaded", status: http.StatusServiceUnavailable, retry: time.Second,
		detail: "This node is at its connection or memory limit, and this client uses the most. " +
			"Send fewer or smaller requests at once, or raise max_memory or max_connections."}
}

// maxConcurrentReports is how many answers of one kind a node builds at once.
const maxConcurrentReports = 2

// limitConcurrency wraps a call whose response grows with the node's limits or keys, not with the request. Its memory
// cannot be reserved in advance, so only a few such calls run at once. The response is buffered, so that a client that
// reads slowly does not keep one of those slots.
func limitConcurrency(serve http.HandlerFunc) http.HandlerFunc {
	building := make(chan struct{}, maxConcurrentReports)
	build := func(w *bufferedWriter, r *http.Request) *problem {
		select {
		case building <- struct{}{}:
			defer func() { <-building }()
		case <-r.Context().Done():
			return overloaded()
		}
		serve(w, r)
		return memoryOf(r.Context()).reserve(w.body.Cap())
	}
	return func(w http.ResponseWriter, r *http.Request) {
		resp := bufferedWriter{header: w.Header(), status: http.StatusOK}
		if p := build(&resp, r); p != nil {
			clear(w.Header())
			reject(w, r, p)
			return
		}
		w.WriteHeader(resp.status)
		w.Write(resp.body.Bytes())
	}
}

// dashboardData serves the data of the dashboard. Its streams have their own bound.
func (h *Handler) dashboardData(page http.Handler) http.HandlerFunc {
	history := limitConcurrency(page.ServeHTTP)
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.PathValue("data") {
		case "history":
			history(w, r)
		case "access":
			h.describeAccess(w, r)
		default:
			page.ServeHTTP(w, r)
		}
	}
}

// bufferedWriter keeps a response in memory.
type bufferedWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *bufferedWriter) Header() http.Header         { return w.header }
func (w *bufferedWriter) WriteHeader(status int)      { w.status = status }
func (w *bufferedWriter) Write(b []byte) (int, error) { return w.body.Write(b) }
