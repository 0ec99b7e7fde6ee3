// Package hybrid decides requests for one node: on credit, at the owner of the key, or by fallback.
// docs/why/protocol.md explains the protocol, and docs/reference/guarantees.md has its promises.
//
// The exported names of this package are no promise to users: they may change in any release. Use package jatah.
//
// # The way of a take
//
// Limiter.Take of package jatah calls the first two steps.
//
//  1. [Limit.OnCredit] (take.go). A busy key has credit on this node. One compare-and-swap spends it.
//     The next tick reports that to the owner (report.go).
//  2. [Limit.Ask]. Without credit the key's owner decides. A plain take of this node's own key ends in direct.go.
//     All others go through request.start (request.go), and may wait (pending.go) for the owner's node (serve.go).
//  3. request.fallBack (fallback.go). If no answer comes in time, the limit's [Fallback] decides.
//
// A node alone owns all keys. In mode [Split] each node owns its share of every key. Both use the steps above.
//
// # The parts
//
// Each package in internal has one job, and its own locks:
//
//   - credit: what this node may spend by itself.
//   - ask: requests on their way to an owner.
//   - owner: a key at its owner. It applies a rule of package bucket, and gives credit.
//   - value: the values of the Redis port at their owner, and credit for its counters. values.go leads there.
//   - replica: the records of keys, and their way to the backup, the next owner and the state file.
//   - fallback: this node's share of a key while the owner is silent, and the debt.
//   - members: who owns a partition, and whether that node answers.
//   - lease: the member table and the right to decide.
//
// The engine has no I/O but its [Network], and one clock. So tests play whole clusters from a seed.
// Messages are trusted: the network must keep strangers out.
package hybrid
