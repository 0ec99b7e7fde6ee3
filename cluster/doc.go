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
//     It is not one of memberlist's pings.
//   - exchange of states: memberlist's push/pull. Two processes tell each other of all processes that they know.
//   - seed: an address from Config.Join. Not the hash seed, by which keys and partitions are placed.
//
// # Files
//
// cluster.go has Start, Leave and Close, and config.go the settings. The other files answer five questions.
//
// Who is alive?
//
//   - peer.go takes memberlist's news, and meta.go is what each process tells of itself by gossip.
//   - view.go makes views of that news. lost.go remembers the members that are gone, and dead.go proves deaths.
//   - antientropy.go and unknown_sender.go repair views that gossip has missed.
//
// How does a node join?
//
//   - join.go tells the steps. names.go claims the name, and hashseed.go decides on the hash seed.
//   - seeds.go parses Config.Join, and lookup.go resolves it. search.go probes seeds and lost members.
//   - bind.go opens the port, and address.go chooses the address to announce.
//
// How does a message reach a member?
//
//   - packet.go has the format and the dispatch. batch.go fills packets, urgent.go bypasses that queue, and
//     fragment.go splits large messages. relay.go routes around a failed link.
//   - request.go repeats a request until it is answered, and serve.go carries it out at most once.
//     control.go has the requests that this package sends for itself.
//   - internal/datagram encrypts datagrams with the keys of secrets.go. internal/transport has the sockets.
//
// What do the members share? register.go is a replicated map, and register_record.go has its entries.
// register_sync.go brings them to all members.
//
// What can an operator see? stats.go counts, linkcheck.go tests a link, and log.go translates memberlist's log.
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
//   - If packets from one member to another stop arriving, a third member that reaches both relays them within seconds.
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
