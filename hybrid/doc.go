// Package hybrid decides requests for one node: on credit, at the owner of the key, or by fallback.
// docs/why/protocol.md explains the protocol, and docs/reference/guarantees.md has its promises.
//
// The exported names of this package are no promise to users: they may change in any release. Use package jatah.
//
// # The way of a take
//
// [Limit.Begin] in take.go tells it in seven steps. Read that function first.
// A node alone owns all keys. In mode [Split] each node owns its share of every key. Both go the same way.
//
// # The files
//
// A request, from the caller to the owner and back:
//
//   - take.go: a take. adjust.go: a refund, a charge, a reset and a peek. permit.go, permit_held.go: permits.
//   - takeall.go, takeall_result.go: several takes as one. parent.go and receipt.go: limits under a parent.
//   - reserve.go: a reservation, from its making to its settling. ticket.go: its id.
//   - once.go: requests that count once, however often they are repeated.
//   - request.go: an operation that needs the owner. pending.go: the wait for an owner on another node.
//   - serve.go: the messages of other nodes. decide.go: this node decides as the owner.
//   - fallback.go: a decision without the owner. debt.go: the owner is told of it later.
//     standin.go: another node decides in a short outage.
//   - forget.go: the nodes forget their refusals after a reset or a refund.
//   - override_day.go: the billing day of a key.
//   - decision.go and types.go: what callers get.
//
// The work between requests:
//
//   - engine.go makes the parts. tick.go lists the periodic work, loops.go runs it, and idle.go lets it sleep.
//     boot_linux.go tells the clock how long the machine was suspended.
//   - report.go reports granted credit. sync.go counts the standing credit that other nodes have spent.
//   - overflow.go: eviction, and new keys without room. snapshot.go: the contents of the state file.
//   - counts.go and durations.go count. stats.go reports the counts. scan.go lists keys.
//     refusals.go remembers who was refused.
//   - invariants.go: the audit that simulations run.
//
// Limits, and what else an engine stores:
//
//   - spec.go: a definition. check.go validates it, spec_compile.go makes its rule, and spec_text.go parses it.
//   - limit.go: a limit in use. quota.go: its plans and other quotas. inline.go: limits in requests.
//   - override.go: which override holds for a key. override_table.go finds it, and override_check.go validates it.
//     override_set.go changes the overrides, and override_follow.go then looks at the keys concerned.
//   - split.go: mode Split.
//   - values.go, values_call.go, values_room.go, throttle.go: values and throttles, for the Redis port.
//
// # The parts
//
// Each package in internal has one job:
//
//   - standing: the few tokens of every key that this node may spend without asking, and the syncs that report them.
//   - near: the owner's side of standing credit. It lists the keys near their limits, and knows who has heard of them.
//   - credit: the tokens of busy keys that owners have granted to this node.
//   - index: the table in which a take finds a cell or an account without a lock.
//   - quota: the one type for plans, overrides, per-request quotas and billing days.
//   - ask: requests on their way to an owner.
//   - owner: a key at its owner. It applies a rule of package bucket, keeps the cells, and grants credit.
//   - value: records of opaque bytes at their owner. [Values] runs operations on them.
//   - replica: the records of keys, and their way to the backup, the next owner and the state file.
//   - fallback: this node's share of a key while the owner is silent, the debt, and the pools of a stand-in.
//   - members: who owns a partition, and whether that node answers.
//   - lease: the member table and the right to decide.
//
// The engine has no I/O but its [Network]. A driver gives it time and goroutines.
// So tests play whole clusters from a seed.
// Messages are trusted: the network must keep strangers out.
package hybrid
