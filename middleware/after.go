package middleware

import (
	"net/http"
	"time"
)

// After returns extra tokens to charge when a request has ended. They are charged as debt, so later requests wait. It
// is called concurrently, even if the client has disconnected or the handler has panicked.
type After func(*Request, Outcome) int64

// ResponseBytes charges one token for every per bytes of the response body, rounded down.
func ResponseBytes(per int64) After {
	per = max(1, per)
	return func(_ *Request, o Outcome) int64 { return o.Bytes / per }
}

// HandlerTime charges one token for every per of the handler's run time, rounded down.
func HandlerTime(per time.Duration) After {
	per = max(1, per)
	return func(_ *Request, o Outcome) int64 { return int64(o.Took / per) }
}

// Failures is a value for [RuleLimit.Counts] that counts only the responses 401 and 403, as a login limit should. Other
// errors say nothing about a wrong password.
func Failures(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}
