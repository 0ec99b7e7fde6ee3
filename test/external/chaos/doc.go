// Command chaos puts real processes under load, injects random faults, and checks from outside that there is neither
// over-admission nor a false denial. README.md shows how to run it.
//
// The seed determines a schedule of steps, each one fault with its victims and duration. An event lasts from just
// before a fault until the cluster has recovered; a pause that a node notices is an event too. A stall is a time in
// which a node answers no ping. A track records the admissions of one key, with the times of each request and response.
//
// # What is checked
//
//   - In every interval, a track admits at most b + r·t plus the over-admission that its events allow (see promise and
//     unreported). An admission counts only if the interval contains both its request and its response, so reported
//     over-admission is real.
//   - Owners, acting owners and shares together stay within the sum of the applicable rows of
//     docs/reference/guarantees.md (see run.rows).
//   - No user within the limit is denied. A node that cannot reach the owner must serve the whole limit under the
//     fallback local. Where it uses a share, it may deny the rest (see user.answered and run.ruling).
//     Other users get at most their bound (see user.bound).
//   - A key holds no more permits than its limit.
//   - The usage of a key that lives through the whole run is exact, except for failed calls and for what a lost owner
//     had not replicated (see counterVerdict.check).
//   - Nodes that no fault has affected respond without errors.
//   - The cluster recovers within two minutes of every fault.
//   - Nodes exit only on SIGTERM, with code 0 and within 10 seconds. No log contains a panic or a data race.
//   - Changed limits and reloads reach every node.
//   - Saturated limits are fully used while no node or link has failed, if the limit guarantees that.
//
// The same seed gives the same schedule, but real processes never repeat exactly.
package main
