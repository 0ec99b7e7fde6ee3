// Package jatah limits rates in one process, or across many processes without a database between them.
//
//	node, err := jatah.Start(ctx, jatah.Config{}) // one node, no network
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//
//	api, err := node.Limit(jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Burst: 20})
//	if err != nil {
//		return err
//	}
//	if d := api.Take(ctx, "user:42", 1); !d.OK {
//		fmt.Println(d) // denied, retry after 600ms
//	}
//
// To share the limit between processes, set Bind, Join and Secret in the [Config]. The other code stays the same.
//
// # Words
//
// A [Limit] is a named rule. It counts separately for each key, such as a user or an address. A key starts with
// Burst tokens, and gains tokens at the Rate until it is full again. Each request has a cost in tokens.
//
// A [Node] is your process's member of the cluster. Each key has one node as its owner, and another as its backup.
// If the owner does not answer, the limit's [Fallback] decides.
//
// Standing credit is a few tokens of each key that a node may spend without asking. The node reports its uses to the
// owner every 100 ms. A key with less than half of its burst left is near its limit, and then the node asks the owner.
// The owner grants credit for a busy key that standing credit cannot serve.
//
// Buckets and windows in mode [Hybrid] get standing credit if they refill completely within ten minutes.
// Queues, [AnchoredWindow], [BurstAverage], [Concurrency] and limits with [FallbackWait] get none.
// On credit, Decision.Remaining is an estimate. See docs/reference/configuration.md#allowance.
//
// # What to call
//
//   - [Limiter.Take] allows or denies a request. [Limiter.Wait] blocks until it is allowed.
//   - [Limiter.Reserve] holds an estimate, and settles the real cost later.
//   - [Limiter.Acquire] bounds how many requests run at the same time.
//   - [Node.TakeAll] charges several limits, all or none.
//   - [Node.Publish] defines a limit on all nodes.
//   - [Node.Inspect] shows members, counters and the busiest keys.
//
// Package [github.com/jatah-io/jatah/middleware] has middleware for net/http.
// Package [github.com/jatah-io/jatah/cluster/simnet] lets you test your limits under network faults.
//
// # Your own middleware or server
//
// Our middleware uses only this API, so you can write one like it. The example of [Limiter.Settle] shows how.
//
//   - [Node.Resolve] finds a limit by its name or definition. [ParseLimit] only reads a definition.
//   - [Limiter.LimitFor] returns the amounts of one key, for example for response headers.
//   - [Limiter.HighestCost] finds the cost of a path that a client has written.
//   - [Result.Receipt] and [Limiter.Settle] correct the costs of a TakeAll after the work is done.
//   - [Node.AppendBatch] and Request.Limiter decide many requests without allocating.
//   - [DecideBy] lets the fallback decide before the deadline of your caller.
//   - [Limiter.AcquireDetached], [Limiter.Renew] and [Limiter.Release] hold permits for other processes.
//   - [Node.Topics] asks all members your own questions. [Node.Engine] is for servers of other protocols.
//
// # Guarantees
//
//   - In any interval t, all nodes together allow at most Burst + Rate*t tokens for a key. This also holds while
//     packets are lost, and while nodes join, leave and restart in good order.
//     Limit.Overshoot, crashes and the [Fallback] can add to it.
//   - With an algorithm other than the token bucket, the cluster allows at most as much as one node would.
//     For windows, that holds in each window.
//   - Take waits for an owner no longer than Config.AskTimeout, except in the cases listed there.
//   - A single node counts in integers, without drift. Its decisions are exact.
package jatah
