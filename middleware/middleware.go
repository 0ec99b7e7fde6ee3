package middleware

import (
	"context"
	"maps"
	"net/http"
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
// If a rule needs the response, the ResponseWriter is wrapped. It still supports Flush, Hijack, ReadFrom, Push and
// http.ResponseController. The response to a free CORS preflight loses its body.
//
// If next panics, the middleware releases the permits and lets the panic continue. Put your recovery outside, so that
// the middleware sees the panic. For a [Drop], the middleware itself panics with http.ErrAbortHandler.
//
// You can nest several middlewares. Each adds its limits to the headers.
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
		if f.request.skippedRule && len(v.Takes) == 0 {
			w = &bodyless{ResponseWriter: w}
		}
		switch {
		case v.rule == nil:
			rs.statePool.Put(f)
			next.ServeHTTP(w, r)
		case v.OK:
			f.serve(next, w, r)
		default:
			drop := v.drops()
			if !drop {
				v.Deny(w, r)
			}
			if v.rule.response.Handler == nil {
				rs.statePool.Put(f)
			}
			if drop {
				panic(http.ErrAbortHandler)
			}
		}
	})
}

// serve lets the handler serve an admitted request, and settles.
func (f *requestState) serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	v := &f.verdict
	v.SetHeaders(w.Header())
	f.ctx = verdictContext{r.Context(), v}
	served := r.WithContext(&f.ctx)
	if v.near != "" {
		served.Header = maps.Clone(r.Header)
		served.Header[v.rule.Soft.Header] = []string{v.near}
	}
	if v.rule.needsResponse {
		w = f.writer.wrap(w, 0)
	}
	done := false
	defer func() {
		copyBack(r, served)
		o := v.answered
		if o.Status == 0 {
			o.Status = f.writer.status
			o.Bytes = f.writer.bytes
		}
		if r.Method == http.MethodHead {
			o.Bytes = 0 // the server sends no body
		}
		o.Failed = !done
		if o.Failed && v.rule.needsResponse && o.Status == 0 {
			o.Status = http.StatusInternalServerError // nothing was answered, and nothing will be
		}
		v.Settle(r.Context(), o)
	}()
	next.ServeHTTP(w, served)
	done = true
}

// Answered reports the response to the middleware. Frameworks such as gin need it, because they bypass the given
// ResponseWriter. Call it before next returns.
func (v *Verdict) Answered(status int, bytes int64) {
	v.answered = Outcome{Status: status, Bytes: max(0, bytes)}
}

// copyBack copies results from the handler's request to the original. Outer handlers read the pattern there, and the
// server removes the form's temporary files.
func copyBack(r, from *http.Request) {
	r.Pattern = from.Pattern
	if r.MultipartForm == nil {
		r.MultipartForm = from.MultipartForm
	}
}
