// Package frameworks connects Jatah to web frameworks, and to the middleware of other rate limiters.
//
// The routers of gin, echo and chi are http.Handlers, so limiting all routes needs no adapter:
//
//	http.ListenAndServe(addr, e.Middleware(router))
//
// Use [Gin] or [Echo] to limit only some routes, or to run after other middleware such as authentication. chi needs no
// adapter: call r.Use(e.Middleware). Fiber does not use net/http, and always needs [Fiber].
//
// [UluleStore], [GoLimiterStore] and [EchoStore] let a service keep the rate limiting middleware that it has, and count
// in Jatah. Each needs store.go too. docs/how-to/replace-your-limiter.md shows how to use them.
//
// This is a separate module, so Jatah does not depend on these libraries. It has no stable API: copy the files that you
// need.
package frameworks
