// Package frameworks uses Jatah's middleware in gin, echo and chi.
//
// All three routers are http.Handlers, so limiting all routes needs no adapter:
//
//	http.ListenAndServe(addr, e.Middleware(router))
//
// Use the adapters to limit only some routes, or to run after other middleware such as authentication. chi needs no
// adapter: call r.Use(e.Middleware).
//
// This is a separate module, so Jatah does not depend on the frameworks. Copy the lines that you need.
package frameworks
