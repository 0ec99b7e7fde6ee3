// Package client calls Jatah nodes over HTTP, for services that do not embed a node. It also has a [Transport] that
// paces calls to other APIs. It needs no other module.
//
// # Words
//
// A [Decision] is the answer to a take, refund or charge. A denial has Allowed false and a nil error. An error response
// of a node or proxy is a [*Problem]. A try is one HTTP request. A call is all tries until there is an answer.
// [ErrUncertain] means that a failed call may have been carried out.
//
// # Guarantees
//
//   - Different keys are counted separately, whatever bytes they hold.
//   - A call that charges is carried out at most once. All tries of a refund, charge or reserve carry one
//     Idempotency-Key. After an uncertain try, the call goes on at any node, and stops before the key is forgotten.
//   - A call fails with [ErrDeadline] as soon as it cannot meet its deadline. It ends at once when its context ends.
//   - A [Reservation] is settled once, however often it is committed. Commit and Cancel outlive their context.
//   - Each caller in a shared request (see [Batch]) gets its own decision or error.
//   - A [Transport] sends nothing for a paused key.
//
// # Not guaranteed
//
//   - An Acquire whose answer is lost is not repeated. It may hold a permit until the permit expires.
//   - A take whose answer is lost is not repeated, unless it has a key from [WithIdempotencyKey]. It fails with
//     ErrUncertain.
//   - Under a limit in mode split, a repeat at another node counts at that node too.
//   - The client does not balance load. It starts with a random node and stays there while that node answers.
//   - The client has no fallback. The caller decides what passes while no node answers.
package client
