package middleware

import (
	"context"
	"net/http"

	"github.com/jatah-io/jatah/internal/web/cors"
)

// requestState is the middleware's memory for one request. It is reused only if no handler has seen it, because a
// handler may leave goroutines behind.
type requestState struct {
	request Request
	verdict Verdict
	writer  writer
	ctx     verdictContext
}

// verdictContext is the request's context plus the verdict.
type verdictContext struct {
	context.Context
	verdict *Verdict
}

func (c *verdictContext) Value(key any) any {
	if _, ok := key.(contextKey); ok {
		return c.verdict
	}
	return c.Context.Value(key)
}

// Middleware limits the requests to next. It sets the headers before it calls next, so next may change them. next gets
// the verdict from [FromContext].
//
// If a rule needs the response, the ResponseWriter is wrapped. The wrapper supports http.ResponseController,
// http.Flusher and http.Hijacker. The response to an uncounted CORS preflight loses its body.
//
// If next panics, the middleware releases the permits and lets the panic continue. Put your recovery handler outside,
// so that the middleware sees the panic.
//
// Middlewares can be nested. Each adds its limits to the headers.
func (rs *RuleSet) Middleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if clean := rs.withoutSoft(r); clean != r {
			defer copyBack(r, clean)
			r = clean
		}
		f := rs.statePool.Get().(*requestState)
		rs.describe(&f.request, r)
		v := &f.verdict
		rs.decide(r.Context(), v, &f.request)
		if f.request.skippedRule != nil && len(v.Takes) == 0 {
			w = &cors.Bodyless{ResponseWriter: w}
		}
		switch {
		case v.rule == nil:
			rs.statePool.Put(f)
			next.ServeHTTP(w, r)
		case v.OK:
			f.serve(next, w, r)
		default:
			v.Deny(w, r)
			if v.rule.response.Handler == nil {
				rs.statePool.Put(f)
			}
		}
	})
}

// serve passes an admitted request to the handler, and settles it afterwards.
func (f *requestState) serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	v := &f.verdict
	v.SetHeaders(w.Header())
	f.ctx = verdictContext{r.Context(), v}
	served := r.WithContext(&f.ctx)
	if v.softLimits != "" {
		served.Header = withSoft(r.Header, v.softLimits)
	}
	if v.rule.needsResponse {
		f.writer.ResponseWriter = w
		w = &f.writer
	}
	done := false
	defer func() {
		copyBack(r, served)
		o := v.reported
		if o.Status == 0 {
			o = Outcome{Status: f.writer.status, Bytes: f.writer.bytes}
		}
		if r.Method == http.MethodHead {
			o.Bytes = 0 // the server sends no body
		}
		o.Failed = !done
		if o.Failed && v.rule.needsResponse && o.Status == 0 {
			o.Status = http.StatusInternalServerError // the handler panicked before it responded
		}
		v.Settle(r.Context(), o)
	}()
	next.ServeHTTP(w, served)
	done = true
}

// ReportResponse tells the middleware the status and size of the response. Frameworks such as gin need it, because
// they bypass the given ResponseWriter. Call it before next returns.
func (v *Verdict) ReportResponse(status int, bytes int64) {
	v.reported = Outcome{Status: status, Bytes: max(0, bytes)}
}

// copyBack copies results from the handler's request to the original. Outer handlers read the pattern there, and the
// server removes the form's temporary files.
func copyBack(r, from *http.Request) {
	r.Pattern = from.Pattern
	if r.MultipartForm == nil {
		r.MultipartForm = from.MultipartForm
	}
}
