package client

import (
	"errors"
	"net/http"
	"strings"

	"github.com/jatah-io/jatah/internal/web"
)

// isRejection reports whether a call is wrong, so that no node would decide it: it is invalid, or its response was a
// redirect or a 4xx that is neither 429 nor "not ready".
func isRejection(err error) bool {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p.Status < http.StatusInternalServerError && p.Status != http.StatusTooManyRequests && !p.notReady()
	}
	return errors.Is(err, ErrInvalid)
}

// singleHeaders are the two sets of headers that describe only one limit. A node may send either or both.
var singleHeaders = [][3]string{
	{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset"},
	{"Ratelimit-Limit", "Ratelimit-Remaining", "Ratelimit-Reset"},
}

// setHeaders adds the verdict's headers to those of any middleware around it.
func (v *verdict) setHeaders(head http.Header, r *http.Request) {
	if v.OK && v.header == nil {
		return
	}
	if wait := v.header.Get("Retry-After"); wait != "" {
		head.Set("Retry-After", wait)
	}
	web.MergeLists(head, v.header.Get("Ratelimit"), v.header.Get("Ratelimit-Policy"))
	for _, names := range singleHeaders {
		limit, remaining, reset := v.header.Get(names[0]), v.header.Get(names[1]), v.header.Get(names[2])
		if limit == "" || !web.Tighter(remaining, reset, !v.OK, head.Get(names[1]), head.Get(names[2])) {
			continue
		}
		for _, name := range names {
			head.Del(name)
			if value := v.header.Get(name); value != "" {
				head.Set(name, value)
			}
		}
	}
	web.Expose(head, r.Header)
}

// hidesLimit reports whether a node has decided and has omitted all rate limit headers.
func (v *verdict) hidesLimit() bool {
	has := func(name string) bool { return v.header.Get(name) != "" }
	return v.Source != "" && !has("Ratelimit") && !has("X-Ratelimit-Limit") && !has("Ratelimit-Limit")
}

// limitMembers returns the members of a 429 that describe the request's cost and limit.
func (v *verdict) limitMembers() (members string) {
	if v.Cost > 0 {
		members = `,"cost":` + string(encode(v.Cost))
	}
	if v.hidesLimit() {
		return members
	}
	violated := []string{}
	if v.Limit != "" { // a preflight involves no limit
		violated = append(violated, v.Limit)
	}
	return members + `,"violated":` + string(encode(violated))
}

// deny responds to a request that may not pass.
func (v *verdict) deny(w http.ResponseWriter, r *http.Request) {
	head, d := w.Header(), &v.Decision
	status, slug := http.StatusTooManyRequests, "rate-limited"
	var detail string
	wait := `,"retry_after_ms":` + string(encode(web.Millis{Duration: d.RetryAfter}))
	members := v.limitMembers() + wait
	switch p, isProblem := errors.AsType[*Problem](d.Err); {
	case errors.Is(d.Err, errKey), isProblem && strings.HasPrefix(p.Field, "key"):
		status, slug, members = http.StatusBadRequest, "bad-request", ""
		detail = "Rejected, because the rate limit key is missing or invalid."
	case isRejection(d.Err), errors.Is(d.Err, errPanic):
		status, slug, detail, members = http.StatusInternalServerError, "internal", "The limiter is misconfigured.", ""
	case d.Err != nil:
		head.Set("Retry-After", "1")
		wait = `,"retry_after_ms":1000`
		fallthrough
	case d.Source == "deny", d.EmptyShare:
		status, slug, detail, members = http.StatusServiceUnavailable, "unavailable", web.DetailUnavailable, wait
	case d.Blocked:
		head.Set(web.BlockedHeader, "true")
		detail, members = web.DetailBlocked, `,"blocked":true`+members
	case d.RetryAfter == Never:
		detail = web.DetailNever
	default:
		detail = string(web.AppendDetailLimited(nil, d.RetryAfter))
	}
	head.Set("Cache-Control", "no-store")
	for _, name := range []string{"Content-Encoding", "Content-Length", "Etag", "Last-Modified"} {
		head.Del(name) // an outer handler may have set it for the normal response
	}
	web.ShareDenial(head, r.Header)
	if web.WriteDenialPage(w, r, status) {
		return
	}
	head.Set("Content-Type", web.ProblemContentType)
	w.WriteHeader(status)
	_, _ = w.Write(append(web.AppendProblem(nil, slug, status, detail), members+"}\n"...)) // fails if the client has left
}
