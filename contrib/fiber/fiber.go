package jatahfiber

import (
	"bytes"
	"context"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gofiber/fiber/v3"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// Limit returns middleware that counts every request against l, under the given key. It responds and panics as
// [middleware.Limit] does.
func Limit(l *jatah.Limiter, key middleware.Key) fiber.Handler {
	return adapt(middleware.Limit(l, key))
}

// Middleware returns middleware that applies rules to each request, as [middleware.RuleSet.Middleware] does.
func Middleware(rules *middleware.RuleSet) fiber.Handler { return adapt(rules.Middleware) }

func adapt(limit func(http.Handler) http.Handler) fiber.Handler {
	return func(c fiber.Ctx) error {
		r, err := requestOf(c)
		if err != nil {
			return fiber.ErrBadRequest
		}
		header := copyHeader(c.Response().Header.All()) // The middleware adds to those of CORS and of other limits.
		w := &writer{c: c, header: header, before: header.Clone()}
		limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			w.applyHeader()
			serve(c, r)
			maps.Copy(header, copyHeader(c.Response().Header.All())) // They show whether a preflight was answered.
		})).ServeHTTP(w, r)
		return nil
	}
}

// serve runs the handlers of an admitted request, and reports their response.
func serve(c fiber.Ctx, r *http.Request) {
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

// requestOf copies every string, because fasthttp reuses its buffers while keys are still in use. Some versions of
// adaptor.ConvertRequest do not, and keep only the last line of a repeated header, while handlers read the first.
func requestOf(c fiber.Ctx) (*http.Request, error) {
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
		Body:          io.NopCloser(&lazyBody{c: c}),
	}
	if r.ContentLength < -1 { // fasthttp's value for a request without a body
		r.ContentLength = 0
	}
	return r.WithContext(context.WithValue(c.Context(), routeKey{}, routeOf(c))), nil
}

func copyHeader(lines iter.Seq2[[]byte, []byte]) http.Header {
	header := http.Header{}
	for name, value := range lines {
		header.Add(string(name), string(value))
	}
	return header
}

// lazyBody fetches the body only if a rule reads it, because that loads a whole upload into memory.
type lazyBody struct {
	c    fiber.Ctx
	rest *bytes.Reader
}

func (b *lazyBody) Read(p []byte) (int, error) {
	if b.rest == nil {
		b.rest = bytes.NewReader(b.c.Request().Body())
	}
	return b.rest.Read(p)
}

// writer receives the middleware's headers and denials.
type writer struct {
	c              fiber.Ctx
	header, before http.Header
}

func (w *writer) Header() http.Header { return w.header }

func (w *writer) Write(p []byte) (int, error) { return w.c.Write(p) }

func (w *writer) WriteHeader(status int) {
	w.applyHeader()
	w.c.Status(status)
}

// applyHeader makes the middleware's changes in Fiber's response.
func (w *writer) applyHeader() {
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
