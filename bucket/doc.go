// Package bucket is the arithmetic of rate limits. It stores nothing, takes no locks and reads no clock.
//
// A [Spec] defines a limit, and [Compile] makes a [Rule] of it. A [State] is what one key has used.
// The caller keeps the State, and decides a request of n tokens like this:
//
//	if rule.Remaining(state, now) < n {
//		return rule.Wait(state, now, n) // refused
//	}
//	state = rule.Charge(state, now, n)
//
// Times are nanoseconds since the Unix epoch. Costs are whole tokens and never negative.
// [Algorithms] names the algorithms. Each has a file of its name, which explains it.
//
// # Guarantees
//
//   - Decisions are exact. All arithmetic is in integers, so no rounding adds up.
//   - A wait is the shortest one after which the request passes if nothing else comes, to the nanosecond.
//   - Nothing overflows. A charge leaves a debt of at most 8 times the limit, in a sliding_window per window.
//   - Any bytes are safe as State.Data.
//   - A State may move to a node with another clock, if State.Updated is shifted to that clock.
//     A difference of up to 5 seconds gives no window twice. A clock that is set back by hours costs about one window.
//
// # No guarantees
//
//   - A State does not say which Rule wrote it. Under another Rule it means nothing: use [Rule.Convert].
//   - A conversion rounds towards denial. Between two algorithms it rounds to whole tokens.
//   - A sliding_log with more than MaxLog events lets tokens count for too long.
//   - A State does not remember single takes, so [Rule.Refund] also returns tokens that have refilled meanwhile.
//     That can add one burst, or more if refunded tokens are taken and held again. The long-run rate stays exact.
package bucket
