package middleware

import "time"

// An After function returns extra tokens to charge when a request has ended, for a cost that is not known in advance.
// The request has been served by then, so the tokens are charged even if the key has too few, and later requests are
// denied until the key has refilled. See [RuleLimit.After].
//
// The function must be safe for concurrent use. It is called even if the client has disconnected or the handler has
// panicked.
type After func(*Request, Outcome) int64

// ResponseBytes returns an After that charges for the size of the response body: one token for every per bytes, rounded
// down. With ResponseBytes(1000), a body of 2,500 bytes costs 2 extra tokens.
func ResponseBytes(per int64) After {
	per = max(1, per)
	return func(_ *Request, o Outcome) int64 { return o.Bytes / per }
}

// HandlerTime returns an After that charges for the handler's run time: one token for each full period per. With
// HandlerTime(100*time.Millisecond), a request that takes 250 ms costs 2 extra tokens.
func HandlerTime(per time.Duration) After {
	per = max(1, per)
	return func(_ *Request, o Outcome) int64 { return int64(o.Took / per) }
}
