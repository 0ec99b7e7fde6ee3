// Package middleware rate-limits incoming HTTP requests.
//
// To apply one limit to a handler, use [Limit]:
//
//	http.ListenAndServe(":8080", middleware.Limit(api, middleware.ByIP)(mux))
//
// Here api is a [jatah.Limiter]. Responses carry RateLimit headers, and denied requests get 429 with Retry-After.
//
// # Rule sets
//
// You need a [RuleSet] if the server is behind a proxy, if different requests have different limits, or for plans,
// computed costs, bans and custom responses. A [Rule] has conditions and a list of limits, each with a key and a cost.
// The first rule whose conditions hold and whose key parts are all present decides. A rule without limits exempts the
// request, and requests that match no rule are allowed. A rule in dry run only counts, and the search goes on.
//
// To use your own function in a rule, wrap it in [ConditionFunc], [KeyPartFunc], [CostFunc] or [SourceFunc].
//
// [RuleSet.Middleware] wraps a net/http handler. Other protocols, such as forward auth and gRPC, call [RuleSet.Decide]
// and settle the [Verdict] when the request has ended.
//
// # Normalization
//
// Applications normalize requests differently. To some, /LOGIN is /login, and a POST with ?_method=DELETE is a DELETE.
// So that a client cannot evade a rule in this way, the middleware matches each such variant of a request, and
// charges all resulting limits and keys atomically. The bans, soft limits and After costs of all these rules apply,
// and the earliest rule provides the verdict's name and response. A limit and key that they share is charged once, at
// the highest cost and under the plan with the lowest rate. A request is exempt only if all its variants are. If the
// variants reach two limits with the same parent, the parent is charged for both.
//
// The body is read only for a rule that takes its key or cost from it; see [Body].
//
// # CORS preflights
//
// Rules skip a browser's preflight unless they select it with Method("OPTIONS") or with a condition on the header
// Access-Control-Request-Method. A preflight with credentials or a body is forged, and counts like any other request.
// Skipped preflights are limited to 50 per second for each address, with a burst of 100. Put your CORS handler outside
// the middleware, so that it answers preflights before they reach the application.
//
// # Guarantees
//
//   - All limits of a rule are charged, or none.
//   - A permit is held exactly as long as the handler runs, even if the handler panics or the client disconnects.
//   - A client cannot claim an identity. Only [Config].Account and trusted proxies identify clients.
//   - Values from a request never become metric labels. A key that is too long is replaced by its hash.
//   - A request that the node cannot decide gets 503, unless [Config].FailOpen skips the limit.
//   - A client that hangs up or sets a deadline gets the same decision as any other.
package middleware
