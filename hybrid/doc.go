// Package hybrid decides requests for one node: on credit, at the owner of the key, or by fallback.
// docs/why/protocol.md explains the protocol, and docs/reference/guarantees.md has its promises.
//
// The exported names of this package are no promise to users: they may change in any release. Use package jatah.
//
// # The way of a take
//
// A take begins in [Limit.Begin] (take.go). For a key in recent use, the first two steps take no lock.
//
//  1. This node owns the key, and the key has a cell. One compare-and-swap decides.
//  2. Another node owns the key. This node spends standing credit from the key's account, or granted credit of a busy
//     key. The next tick tells the owner, in a sync (sync.go) or a report (report.go).
//  3. request.start (request.go) gets all other takes. It lets the key's owner decide.
//     [Limit.Finish] waits (pending.go) if the owner is another node (serve.go).
//  4. request.fallBack (fallback.go). If no answer comes in time, the limit's [Fallback] decides.
//
// A node alone owns all keys. In mode [Split] each node owns its share of every key. Both use the steps above.
//
// # The parts
//
// Each package in internal has one job:
//
//   - standing: the few tokens of every key that this node may spend without asking, and the syncs that report them.
//   - near: the owner's side of standing credit. It lists the keys near their limits, and knows who has heard of them.
//   - credit: the tokens of busy keys that owners have granted to this node.
//   - index: the table in which a take finds a cell or an account without a lock.
//   - ask: requests on their way to an owner.
//   - owner: a key at its owner. It applies a rule of package bucket, keeps the cells, and grants credit.
//   - value: records of opaque bytes at their owner. [Values] runs operations on them.
//   - replica: the records of keys, and their way to the backup, the next owner and the state file.
//   - fallback: this node's share of a key while the owner is silent, and the debt.
//   - members: who owns a partition, and whether that node answers.
//   - lease: the member table and the right to decide.
//
// The engine has no I/O but its [Network], and one clock. So tests play whole clusters from a seed.
// Messages are trusted: the network must keep strangers out.
package hybrid
