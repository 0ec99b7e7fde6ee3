// Package jatahecho limits the requests to an instance, a group or a single route of Echo v5.
//
//	router.Use(jatahecho.Limit(api, middleware.ByIP))
//
// [Limit] applies one limit, and [Middleware] a rule set. [ByRoute] counts each route separately. A denied request gets
// 429, and later handlers do not run.
//
// Add the middleware after Echo's Recover, CORS and your authentication. Rules see the values of c.Request().Context(),
// but not those of c.Set. A handler gets the verdict from middleware.FromContext(c.Request().Context()).
//
// Rules need the status, so a handler's error goes to the HTTPErrorHandler here. Earlier middleware still gets the
// error, and so the HTTPErrorHandler runs again. Like Echo's default, your own must skip a response that is committed.
//
// Behind a load balancer, set jatah.Config.TrustedProxies. Echo's IPExtractor does not apply.
package jatahecho
