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
