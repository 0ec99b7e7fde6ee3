// Package cluster says who is alive and carries messages between the members.
// memberlist detects failures, and shares its socket with this package.
//
// The exported names of this package are no promise to users: they may change in any release. Use package jatah.
// Package cluster/simnet is different: it is meant for your tests, and is as stable as package jatah.
//
// # Words
//
//   - member: a process with a name, alive as far as this node can tell, that has finished joining.
//   - process: one run of a member. Each has an [Incarnation], drawn at the start.
//   - view: the set of members as this node sees it. Immutable.
//   - lost: a member that failed, or that left in good order, and is still remembered.
//   - probe: a short stream that asks which process listens at an address. It proves deaths and finds members.
//   - seed: an address from Config.Join. Not the hash seed, by which keys and partitions are placed (seed.go).
//
// # Guarantees
//
//   - Views are delivered in order, from one goroutine; Seq grows by one from each to the next.
//   - [Cluster.SendUrgent] does not wait for Events.Packet, however slow that handler is.
//   - Silence is never a proof of death: see [Cluster.Dead].
//   - A node that has chosen its own address announces a new one when the host's changes. It stays the same process.
//   - A name belongs to one process. A second process is refused while the first one answers, and never enters a view.
//     After a partition two processes may have one name. All nodes then choose the same one. The other process stops
//     and calls Events.Down.
//   - A name is free at once after a leave. After a crash it is free as soon as the process stops answering. The next
//     process may have any address.
//   - A [Cluster.Request] or Call is carried out at most once, even if its packets are lost or doubled.
//   - With a secret, a node accepts only messages from processes that have the same secret and cluster name.
//   - A packet is never larger than Config.PacketSize, and only members' packets that are meant
//     for this process reach the handlers. A request is also taken from a process that joins or has just left.
//   - A node that joins or leaves tells each member directly. Without loss, all views change within a few round trips.
//   - Nodes that lost each other try again for as long as they run.
//   - A write to a [Register] reaches every member in one round trip. A member that was cut off gets the write within
//     seconds of its return.
//   - Secrets can be changed while nodes run, in three steps, without a packet being dropped: see [Cluster.SetSecrets].
//   - A node that does not speak [Protocol] cannot join. Fields that a newer version adds are ignored.
//   - Close ends all goroutines that Start began.
//
// # Not guaranteed
//
//   - Two nodes may have different views at the same time, for seconds after a change and for the
//     length of a partition.
//   - [Cluster.Send] may lose, double, delay and reorder. An error from [Cluster.Call] leaves
//     open whether the call was executed.
//   - A proof of death can be false. A firewall may refuse connections, or a process may lose its address to another
//     host before it has announced a new one. The secret covers neither refusals nor probes.
//   - Without a secret anyone who can send a packet to the port can be a member.
//
// # How messages travel
//
// The goroutine that sends a message writes it to the UDP socket, and the goroutine that reads it runs the handler.
// Messages that come during a write share the next packet (packet.go). A Request of up to 64 KiB travels as several
// packets, and so does its answer. Anything else that exceeds a packet takes a TCP stream of memberlist.
// request.go explains repeats, seal.go encryption, and spread.go how the register reaches all members.
//
// Gossip carries the metadata of each process (meta.go): its protocols, the constants that must agree, the hash seed
// and fingerprints of its secrets. SECURITY.md says what an attacker on the network can do.
//
// # How names work
//
// In memberlist, each process has a unique name: the node's name plus 40 random bits. So memberlist never sees a
// conflict, and this package decides which process holds a node's name. A new process joins without entering any view.
// It looks for a holder of its name, pings that holder, and asks other members to ping it too. If the holder answers,
// the new process fails with [ErrNameTaken]. Otherwise it claims the name with a higher number than the holder's. Every
// node prefers the higher claim.
package cluster
