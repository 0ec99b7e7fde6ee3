// Package ring maps a key to a partition and a partition to its owner and backup, as an immutable snapshot.
//
// # Words
//
//   - member: a node's name. The engine makes a ring from its member table.
//   - partition: one of a fixed number of groups (271 by default) that keys are hashed into.
//   - owner: the member that a partition is assigned to.
//   - backup: the member that would own the partition if its owner left.
//   - rank: the place of a member in the order of preference of one key.
//
// One look-up is: [Ring.Hash] of (limit, key), [Ring.Partition] of the hash,
// [Ring.Owner] of the partition.
//
// # Guarantees
//
//   - The same configuration and the same set of members give the same table on every
//     node, in whatever order the members came and whatever rings came before: each ring
//     is built anew from the sorted list.
//   - Every partition has exactly one owner, a member of the ring, if there is any member.
//   - No member owns more than ceil(Partitions / members * Load) partitions.
//     There may be more members than partitions: some then own nothing.
//   - Backup(p) is what a ring without Owner(p) answers as the owner of p.
//   - A ring never changes. All its methods may be called from any number of goroutines.
//   - Hashing and looking up allocate nothing and take no lock, except for the first call of Backup for each owner.
//
// # Not guaranteed
//
//   - Two nodes with different sets of members may both believe that they own a partition.
//     The caller must handle that. The engine uses leases.
//   - When a member joins or leaves, a few partitions also move between the members that stay.
//     Ideally a join moves Partitions/members. With the defaults and up to 20 members, it moves 1.0 to 1.25 times
//     as many on average, and 2.2 times in the worst case that we tried. With up to 100 members, these factors are
//     2 and 3.4. TestOneMemberMoreMovesLittle checks them.
//   - Partitions are balanced, keys are not: one hot key is one partition's load.
//   - Hashes are not cryptographic. An attacker who knows the seed can choose keys that collide.
//
// # Algorithm
//
// Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2016), as in
// github.com/buraksezer/consistent: each member has Replication points on a circle of
// 64-bit hashes; a partition goes to the first point at or after its own hash whose member
// is below the bound. Partitions are placed in the order of their numbers, so the outcome
// depends on nothing but the set. The hash is xxhash64 with a seed.
//
// Ranks use rendezvous hashing (Thaler, Ravishankar, 1998): each member's score for a
// key is a hash of both, and the highest score comes first.
package ring
