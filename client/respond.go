package client

import (
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// isRejection reports whether a call is wrong, so that no node would decide it: it is invalid, or its response was a
// redirect or a 4xx that is neither 429 nor "not ready".
func isRejection(err error) bool {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p.Status < http.StatusInternalServerError && p.Status != http.StatusTooManyRequests && !p.notReady()
	}
	return errors.Is(err, ErrInvalid)
}

// limitMembers returns the members of a 429 that describe the request's cost and limit.
func (v *verdict) limitMembers() (members string) {
	if v.Cost > 0 {
		members = `,"cost":` + strconv.FormatInt(v.Cost, 10)
	}
	if v.Source != "" && v.hidesLimit() {
		return members
	}
	var violated []string
	if v.Limit != "" { // a preflight involves no limit
		violated = append(violated, v.Limit)
	}
	return members + string(web.AppendViolated(nil, violated))
}

// unavailable reports whether a node has denied the request only because of an outage.
func (v *verdict) unavailable() bool { return v.Source == "deny" || v.EmptyShare }

// respond passes a request on after its delay, or denies it.
func (v *verdict) respond(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if v.OK && v.Delay > 0 {
		v.Err = chans.SleepContext(r.Context(), v.Delay)
		v.OK = v.Err == nil
	}
	v.setHeaders(w.Header(), r)
	if v.OK {
		next.ServeHTTP(w, r)
		return
	}
	v.deny(w, r)
}

// deny responds to a request that may not pass.
func (v *verdict) deny(w http.ResponseWriter, r *http.Request) {
	head, d := w.Header(), &v.Decision
	status, slug := http.StatusTooManyRequests, "rate-limited"
	var detail string
	wait := `,"retry_after_ms":` + string(web.AppendMillis(nil, d.RetryAfter))
	members := v.limitMembers() + wait
	switch p, isProblem := errors.AsType[*Problem](d.Err); {
	case errors.Is(d.Err, errKey), isProblem && strings.HasPrefix(p.Field, "key"):
		status, slug, members = http.StatusBadRequest, "bad-request", ""
		detail = "Rejected, because the rate limit key is missing or invalid."
	case errors.Is(d.Err, errHiddenClient):
		status, slug, members = http.StatusInternalServerError, "untrusted-proxy", ""
		detail = "The server is misconfigured: " + hiddenClients + "."
	case isRejection(d.Err), errors.Is(d.Err, errPanic):
		status, slug, detail, members = http.StatusInternalServerError, "internal", "The limiter is misconfigured.", ""
	case d.Err != nil:
		head.Set("Retry-After", "1")
		wait = `,"retry_after_ms":1000`
		fallthrough
	case v.unavailable():
		status, slug, detail, members = http.StatusServiceUnavailable, "unavailable", web.DetailUnavailable, wait
	case d.Blocked:
		head.Set(web.BlockedHeader, "true")
		detail, members = web.DetailBlocked, `,"blocked":true`+members
	case d.RetryAfter == Never:
		detail = web.DetailNever
	default:
		detail = string(web.AppendDetailLimited(nil, d.RetryAfter))
	}
	head.Del("Content-Length") // an outer handler may have set it for the normal response
	web.PrepareDenial(head, r.Header)
	if web.WriteDenialPage(w, r, status) {
		return
	}
	head.Set("Content-Type", web.ProblemContentType)
	w.WriteHeader(status)
	_, _ = w.Write(append(web.AppendProblem(nil, slug, status, detail), members+"}\n"...)) // fails if the client has left
}
