package middleware

import (
	"context"
	"net/http"
)

// ReportSuccess tells the middleware that the request has succeeded, so that the limits with [RuleLimit.RefundSuccess]
// get their tokens back. Call it in a login handler once the password has proved correct, with the request's context,
// or that of gin or Fiber, and before the handler returns. It reaches nested middlewares too, and does nothing if no
// rule asks for it.
func ReportSuccess(ctx context.Context) {
	c, ok := requestValue(ctx, contextKey{}).(*verdictContext)
	for ; ok; c, ok = c.Context.Value(contextKey{}).(*verdictContext) {
		if v := c.verdict; v != nil && v.work != nil {
			v.work.matcher.succeeded.Store(true)
		}
	}
}

// Failures is a [RuleLimit.Counts] that counts every status from 400 to 499, except 408 and 429. For a login, prefer
// [RuleLimit.RefundSuccess], which also counts a wrong password that gets 200 or a redirect.
func Failures(status int) bool { return status >= http.StatusBadRequest && wasAttempted(status) }

// wasAttempted reports whether a status shows that the application has looked at the request. Server errors are free,
// or an outage of the database would lock out the users who keep trying.
func wasAttempted(status int) bool {
	turnedAway := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	return status < http.StatusInternalServerError && !turnedAway
}
