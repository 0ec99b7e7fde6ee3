package jatahfiber

import (
	"bytes"
	"context"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"

	"github.com/gofiber/fiber/v3"
)

// requestOf copies every string, because fasthttp reuses its buffers while keys are still in use. Some versions of
// adaptor.ConvertRequest do not, and keep only the last line of a repeated header, while handlers read the first.
func requestOf(c fiber.Ctx, body io.Reader) (*http.Request, error) {
	uri := c.Request().URI()
	u, err := url.ParseRequestURI(string(uri.PathOriginal())) // the path that Fiber routes by
	if err != nil {
		return nil, err
	}
	u.RawQuery = string(uri.QueryString())
	r := &http.Request{
		Method:        strings.Clone(c.Method()),
		URL:           u,
		RequestURI:    string(c.Request().Header.RequestURI()),
		Proto:         string(c.Request().Header.Protocol()),
		Host:          string(uri.Host()),
		Header:        copyHeader(c.Request().Header.All()),
		RemoteAddr:    c.RequestCtx().RemoteAddr().String(),
		TLS:           c.RequestCtx().TLSConnectionState(),
		ContentLength: int64(c.Request().Header.ContentLength()),
		Body:          io.NopCloser(body),
	}
	r.ProtoMajor, r.ProtoMinor, _ = http.ParseHTTPVersion(r.Proto)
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

// lazyBody fetches the body only if a rule reads it, because fasthttp must encode a form again that it has parsed.
type lazyBody struct {
	c        fiber.Ctx
	rest     io.Reader
	streamed bool // rest is the request's stream
}

func (b *lazyBody) Read(p []byte) (int, error) {
	if b.rest == nil {
		if b.streamed = b.c.Request().IsBodyStream(); b.streamed {
			b.rest = b.c.Request().BodyStream()
		} else {
			b.rest = bytes.NewReader(b.c.Request().Body())
		}
	}
	return b.rest.Read(p)
}

// rewind gives the handlers the whole stream if a rule has read from it. The middleware's r.Body repeats that part.
func (b *lazyBody) rewind(r *http.Request) {
	if b.streamed {
		// fasthttp closes a stream that is replaced, so hide Close, or a second adapter would end this one.
		b.c.Request().SetBodyStream(struct{ io.Reader }{r.Body}, int(r.ContentLength))
	}
}
