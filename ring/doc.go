// Package ring decides which node owns a key, by consistent hashing. A [Ring] is an immutable snapshot that maps
// partitions to their owners and backups.
//
// The package is part of Jatah's engine, and has no compatibility promise. Applications use package jatah.
//
// # Terms
//
//   - member: a node's name. The engine builds a ring from its membership view.
//   - partition: one of a fixed number of groups (271 by default) that keys are hashed into.
//   - owner: the member that a partition is assigned to.
//   - backup: the member that would own the partition if its owner left.
//
// A key's partition is the [Hash] of (limit, key), modulo the number of partitions. [Ring.Owner] names its owner.
//
// # Guarantees
//
//   - The same configuration and set of members produce the same assignment on every node, regardless of join order or
//     history, because each ring is built from scratch from the sorted list.
//   - Every partition has exactly one owner, unless the ring is empty.
//   - No member owns more than ceil(Partitions / members * Load) partitions. If there are more members than partitions,
//     some own nothing.
//   - Backup(p) is the owner of p in a ring without Owner(p).
//   - A ring is immutable and safe for concurrent use.
//   - Hashing and lookups do not allocate, except for the first call of Backup for each owner. Only Backup takes a
//     lock, and it acquires no other lock of ours while holding it.
//
// # Not guaranteed
//
//   - Two nodes with different sets of members may both believe that they own a partition. The caller must handle that;
//     the engine uses leases.
//   - When a member joins or leaves, a few partitions also move between the other members. Ideally a join moves
//     Partitions/members. With the defaults and up to 20 members, it moves 1.0 to 1.25 times as many on average, and
//     2.2 times in the worst case measured. With up to 100 members, these factors are 2 and 3.4.
//     TestAddingAMemberMovesFewPartitions checks them.
//   - Partitions are balanced, but keys are not: a hot key loads a single partition.
//   - Hashes are not cryptographic. An attacker who knows the seed can choose keys that collide.
//
// # Algorithm
//
// The ring uses consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2016), as implemented by
// github.com/buraksezer/consistent. Each member has Replication points on a circle of 64-bit hashes, and a partition
// goes to the first point at or after its own hash whose member is below the load bound. Partitions are placed in
// numerical order, so the result depends only on the set of members. The hash is seeded xxhash64.
package ring
