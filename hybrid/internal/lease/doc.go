// Package lease agrees on the members of a cluster and gives each member a lease.
//
// The library go.etcd.io/raft agrees on one small thing, the [Table]. Its leader is the coordinator. The package
// knows neither keys nor the ring. It has no I/O, goroutines, locks or clock, so a seed replays a run.
// The times below are those of the default tick, 100 ms.
//
// # Words
//
//   - process: one start of a node. A member is a process in the table.
//   - incarnation: how often a process has begun anew. Raft takes each incarnation for another node.
//   - coordinator: the leader of Raft. It gives the leases and proposes the tables.
//   - voter: a member that takes part in Raft. The others learn the table from the coordinator's answers.
//   - question, answer: the two messages outside Raft. Each tells the whole status of its sender.
//   - confirmed: a majority of the voters has said that the coordinator still leads (ReadIndex in Raft).
//   - beat: a quarter of a tick. The caller calls [Member.Tick] at each beat.
//
// member.go has the calls, and contact.go the questions and answers. voter.go runs Raft. coordinator.go gives leases,
// and changes.go proposes tables and voters. found.go founds and joins clusters, and quorum.go gives them up.
// table.go has the table, and wire.go the messages. zones.go spreads the voters over the zones.
//
// # Leases
//
// A member asks the coordinator every tick. The answer counts for 0.5 s from the moment of the question, on the
// member's own clock. So a member that is cut off or paused stops by itself.
//
// The coordinator asks the voters twice a tick whether it still leads. A lease is shorter by the age of the last
// confirmation. So a deposed coordinator cannot prolong a lease.
//
// Each vote says how long ago the voter last answered a coordinator. A new coordinator counts the old leases from
// the latest of these moments.
//
// Each question repeats the clock of the last answer. A question that repeats no recent answer does not count. So a
// member that hears nothing loses its place, and stays out until it hears again.
//
// # Tables
//
// The coordinator removes a member when its lease is over, plus 1 % for clocks, or at once on a proof of death.
// Silence is no proof, and neither is a new process with the same name.
//
// The next version comes when all who stay have acknowledged the present one. So only two versions are in use, and a
// partition has one former owner. Joins and leaves also wait for the hand-offs, for a second at most.
//
// The caller may decide for a partition if its lease is valid, the table makes it the owner, and the former owner is
// gone from the table or has the same table.
//
// A table of one member comes only when that member is the only voter. Nobody can remove that member, so it needs no
// lease until it acknowledges another table.
//
// An odd number of members vote, up to 51. They are spread over the zones, and fewer vote if only then no zone holds
// half of them. Voters are added only when all members have the present table. So a member with a lease knows all who
// may vote.
//
// A leaving member stays in the table, marked, until it has handed over its keys and its vote.
// The coordinator marks it after 0.1 s, together with all members that have asked meanwhile.
//
// # Clusters
//
// A process founds a cluster if it has met no member of one for 1.5 s. Of several, the one that started first does it.
// Most hosts must have answered or refused, and the peers that gossip names must have answered or died. Otherwise the
// process waits for the time of grace. If only a minority of the peers is silent, it waits for 6 s.
//
// A member that learns during its lease that all others are dead is the last one. It waits until their leases are
// over, and goes on with a cluster of its own.
//
// A member without a lease begins anew: at once if half of the voters are gone, else after the time of grace.
// It forgets its log, so it is another voter from then on.
//
// Two clusters can exist during a cut: after the time of grace, or when a cluster has shrunk and most hosts are on the
// other side with new processes. [Config.Expect] keeps a minority from founding a cluster. It does not stop a cluster
// that has shrunk to a minority step by step.
//
// A member that hears of an older living cluster joins it as a newcomer. So two clusters become one.
package lease
