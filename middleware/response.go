package middleware

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/web/bodies"
	"github.com/jatah-io/jatah/internal/web/fields"
	"github.com/jatah-io/jatah/internal/web/problems"
)

// Response configures a rule's denials and headers.
type Response struct {
	// Status is the status of a denial by a rate limit, from 400 to 599. The default is 429.
	Status int
	// PermitStatus is the status of a denial by a concurrency limit, from 400 to 599. The default is 429.
	PermitStatus int
	// OmitRateLimit leaves out RateLimit and RateLimit-Policy, OmitXRateLimit the X-RateLimit-* headers. Legacy adds
	// the older RateLimit-Limit, -Remaining and -Reset. ResetEpoch makes resets Unix times in seconds instead of
	// seconds from now.
	OmitRateLimit, OmitXRateLimit, Legacy, ResetEpoch bool
	// Jitter is the longest random time added to Retry-After. It keeps denied clients from returning together.
	Jitter time.Duration
	// Page is the body of denials. The default is problem+json, which unavailable and bad requests always get.
	// ContentType is the page's type, by default text/html; charset=utf-8.
	Page        []byte
	ContentType string
	// Handler writes all denials if it is set. It runs after the rate limit headers are set, and gets the verdict from
	// [FromContext]. If it sets no status, the rule's status applies. It must set Access-Control-Allow-Origin itself.
	Handler http.Handler
	// Drop closes connections without a response while a key is denied far too often. It is optional.
	Drop *Drop
}

// These problem types are stable, so clients may compare them.
const (
	slugLimited     = "rate-limited"
	slugInFlight    = "too-many-in-flight"
	slugUnavailable = "undecided"
	slugBad         = "bad-request"
)

func (a *Response) check(where string) error {
	for _, status := range []int{a.Status, a.PermitStatus} {
		isError := 400 <= status && status <= 599
		if status != 0 && !isError {
			return fmt.Errorf("%w: %s denies with the status %d: give one from 400 to 599, or 0 for 429",
				ErrConfig, where, status)
		}
	}
	if a.Jitter < 0 {
		return fmt.Errorf("%w: %s has a jitter of %v: give 0 or more", ErrConfig, where, a.Jitter)
	}
	return a.Drop.check(where)
}

func (a *Response) fields() fields.Options {
	return fields.Options{
		OmitRateLimit: a.OmitRateLimit, OmitXRateLimit: a.OmitXRateLimit, Legacy: a.Legacy, ResetEpoch: a.ResetEpoch,
	}
}

// compileResponse checks how a rule answers.
func (rs *RuleSet) compileResponse(c *rule) error {
	if err := c.response.check(fmt.Sprintf("rule %q", c.Name)); err != nil {
		return err
	}
	c.pageType = []string{cmp.Or(c.response.ContentType, "text/html; charset=utf-8")}
	if c.response.Drop != nil && rs.drops == nil {
		rs.drops = newDrops()
	}
	return rs.compileSoft(c)
}

// scratch is pooled memory for rendering an answer.
type scratch struct {
	set   fields.Set
	items [4]fields.Item
	body  []byte
}

// decided reports whether the limit was asked and answered. A rule stops at the first denied permit.
func decided(d *jatah.Decision) bool {
	asked := d.OK || d.RetryAfter > 0
	return asked && d.Err == nil
}

// render builds the values of the rate limit headers. A rule in dry run does not reveal its limits.
func (v *Verdict) render(s *scratch, length int, wait time.Duration) *fields.Values {
	s.set.Begin(length, wait)
	if v.rule.DryRun {
		return s.set.Values()
	}
	o := v.rule.response.fields()
	items := s.items[:0]
	var one *Taken
	for i := range v.Takes {
		if t := &v.Takes[i]; decided(&t.Decision) {
			one = t
			items = append(items, fields.Item{Limit: &t.keyLimit().Limit, Decision: &t.Decision})
		}
	}
	if len(items) == 1 && one.limiter != nil {
		s.set.One(o, time.Now, v.set.headerCache.Of(one.keyLimit(), fixedOf), &one.Decision)
	} else {
		s.set.Add(o, time.Now, items...)
	}
	return s.set.Values()
}

func fixedOf(t *jatah.KeyLimit) *fields.Fixed {
	f := fields.FixedOf(&t.Limit)
	return &f
}

// SetHeaders sets the rate limit headers, the soft header and, for a denial, Retry-After. It exposes the rate limit
// headers to pages of other origins. It appends to the lists of other limiters, and the tightest limit wins in the
// other fields. Call it before the response is written. Deny sets these headers itself.
func (v *Verdict) SetHeaders(head http.Header) {
	if v.rule == nil {
		return
	}
	if v.near != "" {
		head[v.rule.Soft.Header] = []string{v.near}
	}
	if len(v.Takes) == 0 || v.rule.DryRun {
		return
	}
	wait := time.Duration(0)
	if !v.OK {
		wait = v.wait()
	}
	v.markBlocked(head)
	v.request.expose(head)
	s := v.set.borrow()
	v.render(s, -1, wait).Merge(head, v.rule.response.fields())
	v.set.giveBack(s)
}

// markBlocked tells the client that the denial may end long before its Retry-After.
func (v *Verdict) markBlocked(head http.Header) {
	if v.Blocked {
		head.Set(bodies.BlockedHeader, "true")
	}
}

// Deny writes the denial as the rule's Response says. The verdict must not be OK. Deny does not read the request's
// body. For a request with an Origin it adds "Access-Control-Allow-Origin: *", unless a CORS handler has already run.
//
// The problem's type ends in rate-limited, too-many-in-flight, unavailable or bad-request. "violated" names the limits.
// "retry_after_ms" is the wait, or null if waiting does not help. A block adds "blocked":true, and the header
// Jatah-Blocked.
func (v *Verdict) Deny(w http.ResponseWriter, r *http.Request) {
	a := v.rule.response
	s := v.set.borrow()
	defer v.set.giveBack(s)
	status := v.status()
	wait := v.wait()
	head := w.Header()
	head["Cache-Control"] = v.set.noStore
	for _, name := range staleHeaders {
		delete(head, name)
	}
	v.markBlocked(head)
	v.request.expose(head)
	if a.Handler != nil {
		v.render(s, -1, wait).Merge(head, a.fields())
		var answered writer
		a.Handler.ServeHTTP(answered.wrap(w, status), r.WithContext(NewContext(r.Context(), v)))
		if answered.status == 0 {
			w.WriteHeader(status)
		}
		return
	}
	v.request.shareDenial(head)
	body := a.Page
	if body != nil && v.Err == nil && !v.Unavailable() {
		head["Content-Type"] = v.rule.pageType
	} else {
		head["Content-Type"] = v.set.problem
		s.body = v.appendProblem(s.body[:0], status, wait)
		body = s.body
	}
	v.render(s, len(body), wait).Merge(head, a.fields())
	w.WriteHeader(status)
	if r.Method != http.MethodHead {
		_, _ = w.Write(body) // an error means that the client has left
	}
}

// staleHeaders lists headers that an outer handler may have set for the normal response.
var staleHeaders = [...]string{"Content-Encoding", "Etag", "Last-Modified"}

// status returns the status of a denial.
func (v *Verdict) status() int {
	switch {
	case errors.Is(v.Err, ErrRequest):
		return http.StatusBadRequest
	case v.Unavailable():
		return http.StatusServiceUnavailable
	case v.inFlight():
		return cmp.Or(v.rule.response.PermitStatus, http.StatusTooManyRequests)
	}
	return cmp.Or(v.rule.response.Status, http.StatusTooManyRequests)
}

// inFlight says whether a concurrency limit has no free permit.
func (v *Verdict) inFlight() bool {
	if v.Blocked {
		return false
	}
	for _, i := range v.rule.permits {
		if d := &v.Takes[i].Decision; decided(d) && !d.OK {
			return true
		}
	}
	return false
}

// wait returns the value for Retry-After, which is never too short. 0 means no header.
func (v *Verdict) wait() time.Duration {
	switch {
	case errors.Is(v.Err, ErrRequest):
		return 0
	case v.Err != nil:
		return time.Second
	}
	wait := max(1, v.RetryAfter)
	if jitter := v.rule.response.Jitter; jitter > 0 && wait < jatah.Never-jitter {
		wait += rand.N(jitter + 1)
	}
	return wait
}

// appendProblem writes the body of a denial. The body reveals neither the client nor whether an account exists.
func (v *Verdict) appendProblem(b []byte, status int, wait time.Duration) []byte {
	switch {
	case errors.Is(v.Err, ErrRequest):
		return append(problems.Append(b, slugBad, status, badDetail(v.Err)), "}\n"...)
	case v.Unavailable():
		b = problems.Append(b, slugUnavailable, status, "The request could not be decided; try again.")
		return append(fields.AppendMillis(append(b, `,"retry_after_ms":`...), wait), "}\n"...)
	case v.Blocked:
		b = problems.Append(b, slugLimited, status, "The operator of this service has blocked these requests.")
		b = append(b, `,"blocked":true`...)
	case v.inFlight():
		b = problems.Append(b, slugInFlight, status, "Too many requests are being served at once; "+
			"try again when one of them has ended.")
	case wait == jatah.Never:
		b = problems.Append(b, slugLimited, status, "The limit does not allow this request, and waiting will not help.")
	default:
		b = problems.Append(b, slugLimited, status, "Too many requests; try again when retry_after_ms have passed.")
	}
	b = append(b, `,"violated":[`...)
	for i, name := range v.Violated {
		if i > 0 {
			b = append(b, ',')
		}
		b = problems.AppendString(b, name)
	}
	b = append(b, `],"retry_after_ms":`...)
	b = fields.AppendMillis(b, wait)
	return append(b, "}\n"...)
}

// badDetail says what is wrong with a request.
func badDetail(err error) string {
	const most = 230
	text := err.Error()
	if len(text) > most {
		text = text[:most] + "..."
	}
	return "Denied, because " + text + "."
}

// borrow takes scratch memory; give it back when nothing refers to it any more.
func (rs *RuleSet) borrow() *scratch { return rs.scratch.Get().(*scratch) }

func (rs *RuleSet) giveBack(s *scratch) { rs.scratch.Put(s) }
