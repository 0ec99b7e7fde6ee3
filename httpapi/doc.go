// Package httpapi serves the decisions of a [jatah.Node] over HTTP as JSON.
// docs/reference/http-api.md lists the calls, and openapi.yaml describes them for programs.
//
// A denial is a decision, not an error. Its status is 429, or 503 by fallback deny. Errors are called problems, and
// have the format of RFC 9457. [Handler.SetEdge] turns on forward auth for proxies. Package middleware has the same
// rules as middleware, and contrib/prometheus has the handler for Config.Metrics.
//
// # Files
//
// Begin with the table of routes in handler.go, and then read decide.go.
//
//   - Before a call: server.go and connections.go accept, access.go and tokens.go check the role, and memory.go counts.
//   - A decision: request.go, decode.go and amounts.go read it, decide.go decides, and render.go answers.
//     batch.go, takeall.go, reservations.go, permits.go and forwardauth.go are the other ways to ask.
//   - Calls for operators: admin.go, publish.go, cluster.go, top.go, doctor.go, edgestats.go, penalties.go
//     and profiles.go.
//   - problem.go has the errors. The bodies that the client shares are in internal/web/bodies.
//
// # Guarantees
//
//   - A request that ends in a problem was not charged. Only after "unavailable" is that unknown.
//   - Different keys are counted separately, whatever bytes they hold. A key never appears in a header or a label.
//     It appears in the log only with Config.LogRefusals, or when an admin changes it.
//   - Waits are rounded up, so a client that obeys them is never early. A denial never has Retry-After: 0.
//   - A repeat with the same token and Idempotency-Key gets the first decision for a minute, and is not charged.
//     It may go to any node: see [jatah.Idempotent].
//   - [MaxBody] bounds a body, Config.MaxBatch a batch, and [Listener] the connections.
//   - The handler does not read the body of a caller without the needed role. It compares tokens in constant time,
//     and never logs them.
//   - /debug/pprof/ shows the Go profiles of the whole process, but only to [RoleAdmin]. The package adds nothing to
//     http.DefaultServeMux.
//
// # No guarantees
//
//   - Without tokens, everybody who reaches the address may take and read. See [Access].
//   - In mode split, only the node that answered a request recognizes its repeats.
//   - A batch is not atomic. Its items are decided in order.
package httpapi
