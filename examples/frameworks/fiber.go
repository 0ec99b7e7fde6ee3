package frameworks

import (
	"bytes"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gofiber/fiber/v3"

	"github.com/jatah-io/jatah/middleware"
)

// Fiber returns Fiber middleware for a rule set, as in app.Use(frameworks.Fiber(e.Middleware)), or for the result of
// [middleware.Limit]. Add it after Fiber's recover and CORS middleware. Rules see the values of c.Context(), but not
// c.Locals.
//
// Do not use Fiber's adaptor.HTTPMiddleware instead. It ends the middleware before the handler runs, so every login
// looks successful, and a concurrency limit releases its permit before the work begins.
//
// Rules need the status, so a handler's error goes to the app's ErrorHandler here, as in Fiber's logger. Earlier
// middleware sees the response, and no error. Fiber sends a streamed body after all handlers have returned, so a stream
// holds no permit, and its bytes count only if it has a Content-Length.
func Fiber(limit func(http.Handler) http.Handler) fiber.Handler {
	return func(c fiber.Ctx) error {
		r, err := fiberRequest(c)
		if err != nil {
			return fiber.ErrBadRequest
		}
		header := copyHeader(c.Response().Header.All()) // The middleware adds to those of CORS and of other limits.
		w := &fiberWriter{c: c, header: header, before: header.Clone()}
		limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			w.applyHeader()
			fiberNext(c, r)
			maps.Copy(header, copyHeader(c.Response().Header.All())) // They show whether a preflight was answered.
		})).ServeHTTP(w, r)
		return nil
	}
}

// fiberNext runs the handlers of an admitted request, and reports their response.
func fiberNext(c fiber.Ctx, r *http.Request) {
	c.SetContext(r.Context())
	c.Request().Header.Del(middleware.SoftHeader) // The client may have forged it.
	if soft := r.Header.Get(middleware.SoftHeader); soft != "" {
		c.Request().Header.Set(middleware.SoftHeader, soft)
	}
	if err := c.Next(); err != nil && c.App().ErrorHandler(c, err) != nil {
		c.Status(http.StatusInternalServerError)
	}
	size := c.Response().Header.ContentLength()
	if !c.Response().IsBodyStream() { // Body would read a stream to its end.
		size = len(c.Response().Body())
	}
	if v := middleware.FromContext(r.Context()); v != nil {
		v.ReportResponse(c.Response().StatusCode(), int64(size))
	}
}

// fiberRequest copies every string, because fasthttp reuses its buffers while keys are still in use. Some versions of
// adaptor.ConvertRequest do not, and keep only the last line of a repeated header, while handlers read the first.
func fiberRequest(c fiber.Ctx) (*http.Request, error) {
	uri := c.Request().URI()
	u, err := url.ParseRequestURI(string(uri.PathOriginal())) // the path that Fiber routes by
	if err != nil {
		return nil, err
	}
	u.RawQuery = string(uri.QueryString())
	r := &http.Request{
		Method:        strings.Clone(c.Method()),
		URL:           u,
		Host:          string(uri.Host()),
		Header:        copyHeader(c.Request().Header.All()),
		RemoteAddr:    c.RequestCtx().RemoteAddr().String(),
		ContentLength: int64(c.Request().Header.ContentLength()),
		Body:          io.NopCloser(&fiberBody{c: c}),
	}
	if r.ContentLength < -1 { // fasthttp's value for a request without a body
		r.ContentLength = 0
	}
	return r.WithContext(c.Context()), nil
}

func copyHeader(lines iter.Seq2[[]byte, []byte]) http.Header {
	header := http.Header{}
	for name, value := range lines {
		header.Add(string(name), string(value))
	}
	return header
}

// fiberBody fetches the body only if a rule reads it, because that loads a whole upload into memory.
type fiberBody struct {
	c    fiber.Ctx
	rest *bytes.Reader
}

func (b *fiberBody) Read(p []byte) (int, error) {
	if b.rest == nil {
		b.rest = bytes.NewReader(b.c.Request().Body())
	}
	return b.rest.Read(p)
}

// fiberWriter receives the middleware's headers and denials.
type fiberWriter struct {
	c              fiber.Ctx
	header, before http.Header
}

func (w *fiberWriter) Header() http.Header { return w.header }

func (w *fiberWriter) Write(p []byte) (int, error) { return w.c.Write(p) }

func (w *fiberWriter) WriteHeader(status int) {
	w.applyHeader()
	w.c.Status(status)
}

// applyHeader makes the middleware's changes in Fiber's response.
func (w *fiberWriter) applyHeader() {
	for name, values := range w.before {
		if !slices.Equal(values, w.header[name]) {
			w.c.Response().Header.Del(name)
		}
	}
	for name, values := range w.header {
		if !slices.Equal(values, w.before[name]) {
			for _, value := range values {
				w.c.Response().Header.Add(name, value)
			}
		}
	}
}
