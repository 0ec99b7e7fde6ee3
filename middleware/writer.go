package middleware

import (
	"bufio"
	"io"
	"net"
	"net/http"

	"github.com/jatah-io/jatah/middleware/internal/rpcstatus"
)

// writer records the status and size of a response. Handlers reach the underlying writer's other methods through
// http.ResponseController. Flush and Hijack are spelled out for handlers that use type assertions.
type writer struct {
	http.ResponseWriter
	status        int // the final status, or 0 until it is written
	defaultStatus int // the status if the handler sets none; 0 means 200
	bytes         int64
	rpc           *rpcstatus.Body // nil unless the body ends with the result of an RPC
}

func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeader(status int) {
	final := status >= http.StatusOK || status == http.StatusSwitchingProtocols
	if final && w.status == 0 {
		w.setStatus(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *writer) setStatus(status int) {
	w.status, w.rpc = status, rpcstatus.NewBody(status, w.Header())
}

// begin runs before the first byte is written.
func (w *writer) begin() {
	switch {
	case w.status != 0:
	case w.defaultStatus != 0:
		w.WriteHeader(w.defaultStatus)
	default:
		w.setStatus(http.StatusOK)
	}
}

func (w *writer) Write(b []byte) (int, error) {
	w.begin()
	n, err := w.ResponseWriter.Write(b)
	w.bytes += int64(n)
	if w.rpc != nil {
		w.rpc.Scan(b[:n])
	}
	return n, err
}

// ReadFrom keeps sendfile working.
func (w *writer) ReadFrom(r io.Reader) (int64, error) {
	w.begin()
	if w.rpc != nil {
		return io.Copy(struct{ io.Writer }{w}, r)
	}
	n, err := io.Copy(w.ResponseWriter, r)
	w.bytes += n
	return n, err
}

func (w *writer) Flush() { _ = w.FlushError() }

func (w *writer) FlushError() error {
	w.begin()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil && w.status == 0 {
		w.status = http.StatusSwitchingProtocols
	}
	return conn, rw, err
}

// CloseNotify is obsolete, but gin requires it. The channel never fires if the underlying writer lacks the method.
func (w *writer) CloseNotify() <-chan bool {
	if n, ok := w.ResponseWriter.(interface{ CloseNotify() <-chan bool }); ok {
		return n.CloseNotify()
	}
	return make(chan bool)
}
