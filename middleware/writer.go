package middleware

import (
	"bufio"
	"io"
	"net"
	"net/http"
)

// writer records a handler's status and bytes. wrap keeps the abilities of the underlying writer.
//
// The library httpsnoop does the same, but it allocates for each request and does not look through Unwrap.
type writer struct {
	http.ResponseWriter
	status        int // the final status; 0 until it is written
	defaultStatus int // the status if the handler sets none; 0 means 200
	bytes         int64
}

// Handlers test for Flush and Hijack by type assertion, so each combination has its own type. A struct of one pointer
// becomes an interface without an allocation. ReadFrom, WriteString, Push and CloseNotify have harmless fallbacks and
// are always offered.
type (
	flushing         struct{ *writer }
	hijacking        struct{ *writer }
	flushingHijacker struct{ *writer }
)

func (w flushing) Flush()            { _ = w.flush() }
func (w flushing) FlushError() error { return w.flush() }

func (w hijacking) Hijack() (net.Conn, *bufio.ReadWriter, error) { return w.hijack() }

func (w flushingHijacker) Flush()                                       { _ = w.flush() }
func (w flushingHijacker) FlushError() error                            { return w.flush() }
func (w flushingHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) { return w.hijack() }

// wrap resets w to write to below. The result is valid as long as w is.
func (w *writer) wrap(below http.ResponseWriter, defaultStatus int) http.ResponseWriter {
	*w = writer{ResponseWriter: below, defaultStatus: defaultStatus}
	_, flusher := findWriter[http.Flusher](below)
	_, hijacker := findWriter[http.Hijacker](below)
	switch {
	case flusher && hijacker:
		return flushingHijacker{w}
	case flusher:
		return flushing{w}
	case hijacker:
		return hijacking{w}
	}
	return w
}

// findWriter returns the first writer that is a T. It begins with w, and follows Unwrap.
func findWriter[T any](w http.ResponseWriter) (t T, ok bool) {
	for {
		if found, ok := w.(T); ok {
			return found, true
		}
		above, more := w.(interface{ Unwrap() http.ResponseWriter })
		if !more {
			return t, false
		}
		w = above.Unwrap()
	}
}

// Unwrap is for http.ResponseController.
func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader notes the status, if it is the final one.
func (w *writer) WriteHeader(status int) {
	final := status >= http.StatusOK || status == http.StatusSwitchingProtocols
	if final && w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// begin runs before the first byte is written.
func (w *writer) begin() {
	switch {
	case w.status != 0:
	case w.defaultStatus != 0:
		w.WriteHeader(w.defaultStatus)
	default:
		w.status = http.StatusOK
	}
}

func (w *writer) Write(b []byte) (int, error) {
	w.begin()
	n, err := w.ResponseWriter.Write(b)
	w.bytes += int64(n)
	return n, err
}

// WriteString spares the copy that Write would need.
func (w *writer) WriteString(s string) (int, error) {
	w.begin()
	n, err := io.WriteString(w.ResponseWriter, s)
	w.bytes += int64(n)
	return n, err
}

// ReadFrom keeps sendfile working.
func (w *writer) ReadFrom(r io.Reader) (n int64, err error) {
	w.begin()
	if from, ok := w.ResponseWriter.(io.ReaderFrom); ok {
		n, err = from.ReadFrom(r)
	} else {
		n, err = io.Copy(struct{ io.Writer }{w.ResponseWriter}, r)
	}
	w.bytes += n
	return n, err
}

// Push forwards an HTTP/2 push.
func (w *writer) Push(target string, opts *http.PushOptions) error {
	if p, ok := findWriter[http.Pusher](w.ResponseWriter); ok {
		return p.Push(target, opts)
	}
	return http.ErrNotSupported
}

// CloseNotify is obsolete, but gin requires it. The channel never fires if the underlying writer lacks the method.
func (w *writer) CloseNotify() <-chan bool {
	if n, ok := findWriter[interface{ CloseNotify() <-chan bool }](w.ResponseWriter); ok {
		return n.CloseNotify()
	}
	return make(chan bool, 1)
}

func (w *writer) flush() error {
	w.begin()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// hijack hands the connection over to another protocol.
func (w *writer) hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil && w.status == 0 {
		w.status = http.StatusSwitchingProtocols
	}
	return conn, rw, err
}
