package jatahfiber

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/gofiber/fiber/v3"
	"github.com/valyala/fasthttp"

	"github.com/jatah-io/jatah/middleware"
)

// writer receives the middleware's headers and denials. The handlers write to Fiber directly, so a rule that needs
// their response gets a replay of it.
type writer struct {
	c              fiber.Ctx
	header, before http.Header
	replaying      bool // Fiber already has what is written
	gotBody        bool // the middleware has let the replayed body pass
}

func newWriter(c fiber.Ctx) *writer {
	header := copyHeader(c.Response().Header.All()) // The middleware adds to those of CORS and of other limits.
	return &writer{c: c, header: header, before: header.Clone()}
}

func (w *writer) Header() http.Header { return w.header }

func (w *writer) Write(p []byte) (int, error) {
	if w.replaying {
		w.gotBody = true
		return len(p), nil
	}
	return w.c.Write(p)
}

func (w *writer) WriteHeader(status int) {
	if !w.replaying {
		w.applyHeader()
		w.c.Status(status)
	}
}

// changed reports whether the middleware has set or deleted a header.
func (w *writer) changed(name string) bool { return !slices.Equal(w.header[name], w.before[name]) }

// applyHeader makes the middleware's changes in Fiber's response.
func (w *writer) applyHeader() {
	for name := range w.before {
		if w.changed(name) {
			w.c.Response().Header.Del(name)
		}
	}
	for name := range w.header {
		if w.changed(name) {
			w.add(name)
		}
	}
}

func (w *writer) add(name string) {
	for _, value := range w.header[name] {
		w.c.Response().Header.Add(name, value)
	}
}

// keepHeaders sets the middleware's headers and calls next. If next replaces the whole response, as Fiber's proxy does,
// keepHeaders sets them again. But a handler may delete any of them, so their absence does not show a replacement. The
// response's remote address does: a server does not use it, and fasthttp clears it with the rest.
func (w *writer) keepHeaders(next func() error) error {
	w.applyHeader()
	response, mark := w.c.Response(), new(net.TCPAddr)
	outerMark := response.RemoteAddr()
	response.ParseNetConn(addressOnly{remote: mark})
	err := next()
	switch {
	case timeoutResponse(w.c) != nil:
	case response.RemoteAddr() == mark:
		response.ParseNetConn(addressOnly{remote: outerMark})
	default:
		w.addMissing()
	}
	return err
}

// addressOnly is a connection for fasthttp.Response.ParseNetConn.
type addressOnly struct {
	net.Conn
	remote net.Addr
}

func (c addressOnly) RemoteAddr() net.Addr { return c.remote }
func (addressOnly) LocalAddr() net.Addr    { return nil }

// addMissing adds those of the middleware's headers that the response lacks. Remaining and Reset describe the limit in
// Limit, so they are not added to that of a backend.
func (w *writer) addMissing() {
	present := copyHeader(w.c.Response().Header.All())
	for name := range w.header {
		prefix := strings.TrimSuffix(strings.TrimSuffix(name, "-Remaining"), "-Reset")
		if w.changed(name) && present[name] == nil && (prefix == name || present[prefix+"-Limit"] == nil) {
			w.add(name)
		}
	}
}

// replay writes the response to the middleware's writer, which wraps w. If the body does not arrive at w, as that of a
// preflight, replay removes it from the response.
func (w *writer) replay(ctx context.Context, to http.ResponseWriter) {
	w.replaying = true
	if late := timeoutResponse(w.c); late != nil {
		to.WriteHeader(late.StatusCode())
		_, _ = to.Write(late.Body()) // w never fails
		return
	}
	response := w.c.Response()
	clear(w.header)
	maps.Copy(w.header, copyHeader(response.Header.All()))
	var body []byte
	if !response.IsBodyStream() { // Body would read a stream to its end.
		body = response.Body()
	} else if v := middleware.FromContext(ctx); v != nil {
		v.ReportResponse(response.StatusCode(), int64(response.Header.ContentLength()))
	}
	to.WriteHeader(response.StatusCode())
	_, _ = to.Write(body)
	if !w.gotBody {
		response.ResetBody()
	}
}

// timeoutResponse returns what the client gets after a timeout of Fiber's middleware, or nil. The handler may then
// still be running, so nobody else may touch c.Response.
func timeoutResponse(c fiber.Ctx) *fasthttp.Response {
	if !c.IsAbandoned() {
		return nil
	}
	return c.RequestCtx().LastTimeoutErrorResponse()
}
