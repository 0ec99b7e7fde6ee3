package middleware

import "time"

// After returns extra tokens to charge when a request is over. They are charged as debt, so later requests wait. It is
// called concurrently, even if the client has left or the handler has panicked.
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

// Failures counts the responses 401 and 403, for RuleLimit.Counts. Other errors say nothing about a wrong password. If your
// login answers a wrong password with another status, use [Statuses].
func Failures() func(status int) bool { return Statuses(401, 403) }

// Statuses counts responses with one of the given statuses, for RuleLimit.Counts.
func Statuses(codes ...int) func(status int) bool {
	set := make(map[int]bool, len(codes))
	for _, c := range codes {
		set[c] = true
	}
	return func(status int) bool { return set[status] }
}
