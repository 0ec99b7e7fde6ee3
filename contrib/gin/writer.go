package jatahgin

import (
	"bufio"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"
)

// If a rule needs the response, the body passes three writers on its way to gin's: handlerWriter, the middleware's, and
// baseWriter. The status goes to gin directly, because gin lets any handler change it until the body begins. The
// middleware only gets a copy.

// baseWriter is the writer that the middleware gets.
type baseWriter struct {
	gin.ResponseWriter
	admitted bool // the handlers write the response, and not the middleware
}

func (w *baseWriter) WriteHeader(status int) {
	if !w.admitted {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *baseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// nextThrough runs the later handlers, and passes their response through the middleware's writer.
func nextThrough(c *gin.Context, middleware http.ResponseWriter) {
	w := &handlerWriter{ResponseWriter: c.Writer, middleware: middleware}
	c.Writer = w
	defer func() {
		if c.Writer == w { // Otherwise a later handler has left its own, such as one that discards a late response.
			c.Writer = w.ResponseWriter
		}
	}()
	c.Next()
	// gin's status starts as 200. If a handler gives up without a response, the rules must not see a success.
	if w.Written() || w.Status() != http.StatusOK {
		w.copyStatus()
	}
}

// handlerWriter is the writer that the later handlers get.
type handlerWriter struct {
	gin.ResponseWriter
	middleware http.ResponseWriter
}

// copyStatus may be repeated, because the middleware keeps the first status.
func (w *handlerWriter) copyStatus() { w.middleware.WriteHeader(w.Status()) }

func (w *handlerWriter) Write(p []byte) (int, error) {
	w.copyStatus()
	return w.middleware.Write(p)
}

func (w *handlerWriter) WriteString(s string) (int, error) {
	return w.Write([]byte(s)) //nolint:gocritic // this is WriteString
}

func (w *handlerWriter) Flush() {
	w.copyStatus()
	w.ResponseWriter.Flush()
}

func (w *handlerWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(w.middleware).Hijack()
}

func (w *handlerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
