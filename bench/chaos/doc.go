// Package chaos puts real processes under load, breaks them at random, and checks both promises from outside.
//
// # Words
//
//   - A kind is a type of fault. A step is one fault with its victims and its length.
//   - A schedule is the list of steps that the seed draws.
//   - A quiet period begins when the cluster has recovered from a step, and lasts until the next step.
//   - A track records the admissions of one key, each with the times of its request and its answer.
//   - In a rush, an idle user asks all nodes at once for the whole limit.
//   - An event lasts from just before a fault until the recovery. A stall of the machine is an event too.
//
// # What is judged
//
//   - In every interval, a track admits at most b + r·t plus the excess that its events allow (see promise and
//     unheard). An admission counts only if the interval holds its request and its answer, so a reported excess is
//     real.
//   - Owners, acting owners and shares together stay within the sum of the rows of docs/reference/guarantees.md that
//     apply (see run.rows).
//   - No innocent user is refused. A node that cannot reach the owner must serve its share, and may refuse the rest
//     (see run.ruling). Other users get at most their bound (see user.bound).
//   - A key holds no more permits than its limit.
//   - A counter of the Redis port is exact, except for what docs/reference/redis.md allows for a fault. Transactions
//     are atomic (see counterVerdict.judge).
//   - Nodes that no fault has touched answer without errors.
//   - The cluster recovers within two minutes of every fault.
//   - Nodes end only on SIGTERM, with code 0 and within 10 seconds. No log has a panic or a data race.
//   - Changed limits and reloads arrive.
//   - Saturated limits are used fully in quiet periods, if the limit promises that.
//
// The same seed draws the same schedule. Processes do not replay: what a fault meets differs from run to run.
package chaos
