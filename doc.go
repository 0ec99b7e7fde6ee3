// Package jatah limits rates across many processes without a store between them: decisions are made in local memory or
// by the node that owns the key, which decides for the whole limit. Nodes find each other by gossip. They agree on a
// table of members, and the table gives each key one owner.
//
// # Use
//
//	node, err := jatah.Start(ctx, jatah.Config{ // one node, no network
//		Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100), Burst: 20}},
//	})
//	defer node.Close()
//	api, _ := node.Lookup("api")
//	if d := api.Take(ctx, "user:42", 1); !d.OK {
//		// come back in d.RetryAfter
//	}
//
// # Words
//
// A limit is a named rule: rate, burst, algorithm, mode. A key says whose usage counts. A cost is in tokens. A key
// starts with burst tokens and gains rate tokens per time, never above burst. A denial is a [Decision],
// not an error.
//
// [Limiter.Wait] waits instead of denying. [Limiter.Reserve] takes an estimate, and settles the real cost later.
// [Limit.Costs] names what routes cost. [Node.Publish] defines a limit on all nodes, and [Node.SetLimits] replaces all
// limits of a program. [Limiter.TakeBytes] with [AppendKey], [Node.AppendBatch] and [Limiter.Terms] save allocations.
// [Node.Top] names the keys that use most and are refused most. [Node.ClusterStats] has the counters of all members,
// and [Node.Events] what happened to them. [Node.AskAll] puts your own questions to them.
//
// Package httpapi/edge limits HTTP requests as middleware, httpapi serves the decisions to other languages and to proxies, and httpapi/client asks
// for them.
//
// # Guarantees
//
//   - In any interval of length t, all nodes together admit at most burst + rate*t of a key (with Limit.Overshoot plus that part
//     of the burst), also while messages are lost and nodes join, leave and restart in good order. Other algorithms than the
//     token bucket promise what one node alone would admit: per window, where they have windows. What other faults may add
//     is stated with [Fallback].
//   - [Limiter.Take] waits for an owner no longer than Config.AskTimeout, except in the cases named there.
//   - A single node counts in integers, without drift. It may refuse a busy key up to burst/256 tokens early.
//
// All types are safe for any number of goroutines unless they are plain values.
package jatah
