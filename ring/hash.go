package ring

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// seeded is the hash function with which package consistent places members and partitions.
type seeded uint64

func (s seeded) Sum64(b []byte) uint64 {
	var d xxhash.Digest
	d.ResetWithSeed(uint64(s))
	_, _ = d.Write(b)
	return d.Sum64()
}

// Hash is the hash of a limit's key under the ring's seed; see the function [Hash].
func (r *Ring) Hash(limit, key string) uint64 { return Hash(r.cfg.Seed, limit, key) }

// Hash is xxhash64, under the seed, of the length of limit as 8 bytes (little endian), limit,
// and key. The length keeps ("a", "bc") and ("ab", "c") apart. It does not allocate.
func Hash(seed uint64, limit, key string) uint64 {
	var length [8]byte
	binary.LittleEndian.PutUint64(length[:], uint64(len(limit)))
	var d xxhash.Digest
	d.ResetWithSeed(seed)
	_, _ = d.Write(length[:])
	_, _ = d.WriteString(limit)
	_, _ = d.WriteString(key)
	return d.Sum64()
}

// Rank returns the zero-based position of member in the preference order of the key with this hash, or -1 for an
// unknown member. The names must be distinct, and their order in the slice does not matter. Removing a member preserves
// the order of the others. Over many keys, ranks are uniformly distributed. Rank takes linear time and does not
// allocate.
func Rank(members []string, member string, hash uint64) int {
	mine := score(member, hash)
	rank, found := 0, false
	for _, other := range members {
		if other == member {
			found = true
			continue
		}
		// Ties are extremely unlikely, but two nodes must never compute the same rank.
		theirs := score(other, hash)
		winsTie := theirs == mine && other < member
		if theirs > mine || winsTie {
			rank++
		}
	}
	if !found {
		return -1
	}
	return rank
}

// score mixes a member's name with a key's hash using the finalizer of splitmix64 (Steele, Lea, Flood, 2014). A plain
// XOR would order two members the same way for all keys that differ only in their low bits.
func score(member string, hash uint64) uint64 {
	x := xxhash.Sum64String(member) ^ hash
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
