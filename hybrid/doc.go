// Package hybrid decides requests for one node of a cluster: from credit that the key's owner granted, at the owner,
// or by fallback.
//
// # Words
//
//   - member table: the nodes that own keys, as agreed by package lease. K counts them.
//   - lease: a member's right to decide for its keys. It lasts one TTL.
//   - owner of a key: the member that the ring over the table names. heir: the member that keeps its backup.
//   - share: 1/K of a limit, for mode Split and FallbackShare. lender: a node that asks an owner for credit.
//   - account: the lender's side of one key. ledger: the owner's side. pool: the tokens that a ledger can grant.
//   - credit: tokens granted to a node. report, grant, ask: what the two sides say to each other.
//   - purse: where the credit of a key lies, a record without pointers. solo: a key that has nothing but its purse.
//   - hold: credit that a take-all has set aside until all of its keys have answered.
//   - generation: a span in which the counters of an account and its entry in the ledger belong together.
//   - permit: what is held of a limit that counts what is held at once.
//   - stamp: a moment of one engine's clock, with its incarnation and epoch. TTL: five ticks, at least 0.5 s.
//
// # Shape
//
// The core has no I/O: Tick, Poll, Receive, ReceiveTransfer and SetView take the time and messages in, and messages leave
// through a [Network] once the engine's lock is released. So a whole cluster can be replayed from a seed. A take on credit
// goes round all this: it is a look-up and one compare-and-swap on the key's purse.
//
// The files, by subject:
//
//   - A request: limit.go, plan.go, purse.go, hot.go, decide.go, ask.go, backlog.go, recall.go, fallback.go.
//   - Several keys at once: takeall.go, hold.go, parent.go. Permits: permit.go, held.go, forward.go.
//   - The two sides of a key: account.go, accounts.go, ledger.go, meter.go. Without an owner: local.go, solo.go.
//   - Who decides: view.go (gossip), membership.go (the lease), table.go, partition.go.
//   - A change of owner: takeover.go, handoff.go, merge.go, standby.go, copies.go, learn.go.
//   - State files: save.go, restore.go. Memory: room.go, overflow.go.
//   - Messages: tick.go, receive.go, message.go, decode.go, wire.go. Figures: info.go, stats.go, signs.go, top.go.
//
// # Guarantees
//
// For each key, in any interval of length t, all engines of a cluster together admit at most b + r*t + excess.
// The excess is the sum of:
//
//   - phi*b, with overshoot.
//   - For each owner that is lost: what it allowed since its last copy, at most b.
//   - With FallbackShare, for each node that reaches no owner: max(cost, ceil(b/K)) + r*t/K. That is owed.
//     In a cluster of two, K counts as 1 after 3 s.
//   - b + r*t while there are two clusters, as in a cut that outlasts Grace.
//
// A key that stays within its limit is not refused by a node that reaches its owner. Mode Split does not promise that.
//
// Invariants that the tests check: pool + sum(G-C-R) <= b for every ledger; one node at most decides for a partition;
// C at the owner <= C at the node, G at the node <= G at the owner.
//
// # Not guaranteed
//
//   - That every token is used: the credit of a dead or silent node counts as spent.
//   - Fairness between nodes beyond credit in proportion to demand.
//   - Anything against a member that lies. Messages are trusted; the network must keep strangers out.
package hybrid
