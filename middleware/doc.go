// Package middleware limits incoming HTTP requests by rules.
//
// It offers middleware for net/http. Forward auth, gRPC and other frameworks use the same decisions through
// [RuleSet.Decide]. The package uses only the public API of a node, so you can write another middleware in the same way.
//
// # Words
//
// A [RuleSet] holds the rules, like the section rule set of the configuration file.
//
// A rule has conditions, uses and an answer. A use names a limit, a key and a cost. The first rule whose conditions
// hold and whose key parts all exist decides. A rule without Limits exempts the request. Requests that match no rule are
// allowed. A verdict is the decision on one request. It is settled when the request is over.
//
// # Variants
//
// Applications differ in how they read a request. To some, /LOGIN is /login, and a POST with _method=DELETE is a
// DELETE. The middleware finds the rule and the keys for each such variant, and charges them all or none.
// The earliest of these rules gives the verdict its name, its answer and its ban. A request is exempt only if it is
// exempt in every variant. It pays the highest cost of any variant.
//
// A body that the middleware cannot search could hide a method or a field. [Method] and [Query] say what it is charged.
//
// # CORS preflights
//
// Rules skip a browser's preflight unless they ask for it with Method("OPTIONS") or with a condition on the header
// Access-Control-Request-Method. A preflight with credentials or a body is forged, and counts like any request.
//
// # Files
//
// middleware.go takes a request, and calls decide.go. That finds the rule with match.go, and asks the node.
// answer.go writes the response, and settle.go corrects the costs afterwards.
// rule set.go and rule.go compile the rules. when.go has the conditions, key.go the keys, and cost.go the costs.
// variant.go lists the variants of a request, and union.go joins their charges.
//
// # Guarantees
//
//   - All uses of a rule are charged, or none.
//   - A permit is held exactly as long as the handler runs, even if the handler panics or the client leaves.
//   - A client cannot claim an identity. Only [Config].Account and trusted proxies identify clients.
//   - Values from a request never become metric labels. A key that is too long is replaced by its hash.
//   - A request that the node cannot decide gets 503, unless [Config].FailOpen is set. jatah.ErrUndecided always gets
//     503.
package middleware
