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

	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/internal/web/auth"
	"github.com/jatah-io/jatah/internal/web/problems"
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
	conns sync.Map // from the net.Conn that net/http knows to its *exchange
}

// exchange counts the memory of a running request. With HTTP/1, all requests of a connection use the same one.
// The methods do nothing on nil, which stands for a request that came from another listener.
type exchange struct {
	conn  *connections.Conn
	hold  connections.Hold
	head  int  // bytes for the request without its body and its response
	http2 bool // the connection counts http2Bytes

	unread    int64 // bytes of the Content-Length that the handler has not read
	bodyEnded bool  // a read of the body has returned an error, such as io.EOF
}

type exchangeKey struct{}

func exchangeOf(ctx context.Context) *exchange {
	e, _ := ctx.Value(exchangeKey{}).(*exchange)
	return e
}

// open is the ConnContext of the server.
func (m *meter) open(ctx context.Context, nc net.Conn) context.Context {
	beneath := nc
	secure, isTLS := nc.(*tls.Conn)
	if isTLS {
		beneath = secure.NetConn()
	}
	conn, ok := beneath.(*connections.Conn)
	if !ok {
		return ctx
	}
	if isTLS {
		conn.BeginHandshake()
	}
	conn.MeterInput(headerWeight, maxUnparsed)
	e := &exchange{conn: conn, hold: conn.Hold()}
	m.conns.Store(nc, e)
	return context.WithValue(ctx, exchangeKey{}, e)
}

// changed is the ConnState of the server. A connection becomes active when net/http has stopped reading a header,
// and with HTTP/2 also at the start.
func (m *meter) changed(nc net.Conn, state http.ConnState) {
	switch state {
	case http.StateClosed, http.StateHijacked:
		m.conns.Delete(nc)
	case http.StateActive:
		if e, ok := m.conns.Load(nc); ok {
			e.(*exchange).activate(nc)
		}
	case http.StateIdle:
		if e, ok := m.conns.Load(nc); ok {
			e.(*exchange).forgetBody()
		}
	}
}

// forgetBody stops counting the rest of the last body. net/http has read and discarded it.
func (e *exchange) forgetBody() {
	if e.unread > 0 {
		e.conn.Consume(int(min(e.unread, maxUnparsed)))
	}
}

func (e *exchange) activate(nc net.Conn) {
	e.conn.EndHandshake()
	if e.http2 {
		return
	}
	if secure, ok := nc.(*tls.Conn); ok && secure.ConnectionState().NegotiatedProtocol == "h2" {
		e.http2 = true
		e.conn.AddFixed(http2Bytes)
		return
	}
	if e.conn.Err() != nil {
		closeOverloaded(nc)
	}
}

// closeOverloaded answers 503 on a raw connection, and closes it. No handler runs for an unfinished header.
func closeOverloaded(nc net.Conn) {
	writeLastResponse(nc, http.Header{"Retry-After": {"1"}}, overloaded())
	_ = nc.Close()
}

// writeLastResponse writes a problem to an HTTP/1 connection on which no handler runs.
func writeLastResponse(nc net.Conn, head http.Header, p *problem) {
	head.Set("Content-Type", problems.ContentType)
	body := append(appendProblem(nil, p), '\n')
	answer := http.Response{
		StatusCode: p.status, ProtoMajor: 1, ProtoMinor: 1, Close: true, Header: head,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	var whole bytes.Buffer
	_ = answer.Write(&whole)       // a buffer does not fail
	_, _ = nc.Write(whole.Bytes()) // the connection ends either way
}

// metered lets each request count while next serves it.
func metered(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e := exchangeOf(r.Context())
		if e == nil {
			next.ServeHTTP(w, r)
			return
		}
		text, fields := headerSize(r)
		head := 2*text + fields*fieldBytes
		if r.ProtoMajor == 2 {
			e = &exchange{conn: e.conn, hold: e.conn.Hold()}
			r = r.WithContext(context.WithValue(r.Context(), exchangeKey{}, e))
			head += streamBytes
		}
		e.head = head
		e.unread = r.ContentLength
		e.bodyEnded = false
		e.conn.Used()
		e.conn.Consume(text)
		defer e.release()
		if p := e.reserve(0); p != nil {
			reject(w, r, p)
			return
		}
		next.ServeHTTP(w, r)
		e.discardBody(r)
	})
}

// discardBody reads the rest of a body, so that it stops counting. Nothing else tells how much arrives of a chunked
// body, or of a body in HTTP/2. In HTTP/1, net/http would also wait for the rest before it answers.
func (e *exchange) discardBody(r *http.Request) {
	leftToLibrary := r.ProtoMajor == 1 && r.ContentLength > 0 // see forgetBody
	awaitsContinue := len(r.Header["Expect"]) > 0             // net/http closes such a connection
	nothingLeft := e.bodyEnded || r.ContentLength == 0
	if nothingLeft || leftToLibrary || awaitsContinue {
		return
	}
	e.reserve(0)
	buffer := make([]byte, 4<<10)
	for discarded := 0; discarded < maxBody && !e.bodyEnded; {
		n, _ := e.read(r.Body, buffer)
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
func (e *exchange) reserve(bytes int) *problem {
	if e == nil {
		return nil
	}
	if err := e.hold.Set(e.head + bytes); err != nil {
		return overloaded()
	}
	return nil
}

// release stops counting the request.
func (e *exchange) release() {
	_ = e.hold.Set(0) // an error means that the connection was evicted, which no longer matters
}

// read reads from the body of the request. Those bytes no longer count as input of the connection.
func (e *exchange) read(body io.Reader, b []byte) (int, error) {
	n, err := body.Read(b)
	if e != nil {
		e.unread -= int64(n)
		e.bodyEnded = err != nil
		e.conn.Consume(n)
	}
	return n, err
}

// identify says whose token the request has shown.
func (e *exchange) identify(token *auth.Token) {
	if e != nil {
		e.conn.Identify(token.Name)
	}
}

// treeSize estimates the bytes of a parsed definition. A sign comes before each value.
func treeSize(text []byte) (size int) {
	for _, sign := range []byte(",:[{") {
		size += valueBytes * bytes.Count(text, []byte{sign})
	}
	return size
}

func overloaded() *problem {
	return &problem{slug: "overloaded", status: http.StatusServiceUnavailable, retry: time.Second,
		detail: "This node is at its connection or memory limit, and this client uses the most. " +
			"Send fewer or smaller requests at once, or raise max_memory or max_connections."}
}

// reportsAtOnce is how many answers of one kind a node builds at once.
const reportsAtOnce = 2

// fewAtOnce wraps a call whose response grows with the node's limits or keys, not with the request. The size is known
// only afterwards. So few such calls run at once, and a client that reads slowly holds only the finished response.
func fewAtOnce(serve http.HandlerFunc) http.HandlerFunc {
	building := make(chan struct{}, reportsAtOnce)
	build := func(w *bufferedWriter, r *http.Request) *problem {
		select {
		case building <- struct{}{}:
			defer func() { <-building }()
		case <-r.Context().Done():
			return overloaded()
		}
		serve(w, r)
		return exchangeOf(r.Context()).reserve(w.body.Cap())
	}
	return func(w http.ResponseWriter, r *http.Request) {
		answer := bufferedWriter{header: w.Header(), status: http.StatusOK}
		if p := build(&answer, r); p != nil {
			clear(w.Header())
			reject(w, r, p)
			return
		}
		w.WriteHeader(answer.status)
		w.Write(answer.body.Bytes())
	}
}

// dashboardData serves the data of the dashboard. Its streams have their own bound.
func (h *Handler) dashboardData(page http.Handler) http.HandlerFunc {
	history := fewAtOnce(page.ServeHTTP)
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
