package httpserver

import (
	"bytes"
	"io"
	"net"
	"net/http"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// Overloaded is the detail of the problem "overloaded", which a request gets if its connection was evicted.
const Overloaded = "This node is at its connection or memory limit, and this client uses the most. " +
	"Send fewer or smaller requests at once, or raise max_memory or max_connections."

// rejectOverloaded answers 503 in place of the handler. It closes the connection instead of reading the body.
func rejectOverloaded(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	w.Header().Set("Retry-After", "1")
	body := problemBody(w.Header(), http.StatusServiceUnavailable, "overloaded", Overloaded)
	w.WriteHeader(http.StatusServiceUnavailable)
	w.Write(body)
}

// closeOverloaded answers 503 on a raw connection, and closes it. No handler runs for an unfinished header.
func closeOverloaded(nc net.Conn) {
	writeLastResponse(nc, http.Header{"Retry-After": {"1"}}, http.StatusServiceUnavailable, "overloaded", Overloaded)
	_ = nc.Close()
}

// writeLastResponse writes a problem to an HTTP/1 connection on which no handler runs.
func writeLastResponse(nc net.Conn, header http.Header, status int, slug, detail string) {
	body := problemBody(header, status, slug, detail)
	resp := http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Close: true, Header: header,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	var whole bytes.Buffer
	_ = resp.Write(&whole)         // a buffer does not fail
	_, _ = nc.Write(whole.Bytes()) // the connection ends either way
}

// problemBody returns the body of a problem, and sets its Content-Type in header.
func problemBody(header http.Header, status int, slug, detail string) []byte {
	header.Set("Content-Type", web.ProblemContentType)
	return append(web.AppendProblem(nil, slug, status, detail), "}\n"...)
}
