// Package render turns decisions into rate limit headers, for the middleware and the HTTP API alike.
//
// The headers are Retry-After, RateLimit and RateLimit-Policy (draft-ietf-httpapi-ratelimit-headers-10), and
// X-RateLimit-Limit, -Remaining and -Reset with or without the X. Waits are rounded up, so that a client never retries
// too early. If the node has only guessed a key's balance, the fields that report it are left out, because a client
// would plan with a number that may be far too high.
package render
