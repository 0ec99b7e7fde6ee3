// Package jatahfiber limits the requests to an app, a group or a single route of Fiber v3.
//
//	app.Use(jatahfiber.Limit(api, middleware.ByIP))
//
// [Limit] applies one limit, and [Middleware] a rule set. [ByRoute] counts each route separately. A denied request gets
// 429, and later handlers do not run.
//
// Add the middleware after Fiber's recover, CORS and your authentication. Rules see the values of c.Context(), but not
// c.Locals. A handler gets the verdict from middleware.FromContext(c.Context()).
//
// Do not use Fiber's adaptor.HTTPMiddleware instead. It ends the middleware before the handler runs, so every login
// looks successful, and a concurrency limit releases its permit before the work begins.
//
// Rules need the status, so a handler's error goes to the app's ErrorHandler here, as in Fiber's logger. Earlier
// middleware sees the response, and no error. Fiber sends a streamed body after all handlers have returned, so a stream
// holds no permit, and its bytes count only if it has a Content-Length.
//
// Behind a load balancer, set jatah.Config.TrustedProxies. Fiber's ProxyHeader does not apply.
package jatahfiber
