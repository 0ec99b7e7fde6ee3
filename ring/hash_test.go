package ring

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// encode returns the input of Hash, as its documentation describes it.
func encode(limit, key string) []byte {
	return fmt.Append(binary.LittleEndian.AppendUint64(nil, uint64(len(limit))), limit, key)
}

func FuzzHash(f *testing.F) {
	f.Add(uint64(0), "a", "bc", "ab", "c")
	f.Add(uint64(1), "", "abc", "abc", "")
	f.Add(uint64(2), "a\x00", "b", "a", "\x00b")
	f.Add(uint64(3), "\x01\x00\x00\x00\x00\x00\x00\x00a", "", "\x01", "\x00\x00\x00\x00\x00\x00\x00a")
	f.Add(uint64(1<<63), strings.Repeat("limit", 20), strings.Repeat("key", 100), "x", "y")
	f.Fuzz(func(t *testing.T, seed uint64, limit1, key1, limit2, key2 string) {
		h1, h2 := Hash(seed, limit1, key1), Hash(seed, limit2, key2)
		d := xxhash.NewWithSeed(seed)
		if _, err := d.Write(encode(limit1, key1)); err != nil || d.Sum64() != h1 {
			t.Errorf("Hash(%d, %q, %q) = %x, want the hash of its encoding, %x", seed, limit1, key1, h1, d.Sum64())
		}
		// The encoding must be injective. The hashes can collide only by chance, 1 in 2^64.
		if same := limit1 == limit2 && key1 == key2; same != (h1 == h2) {
			t.Errorf("(%q, %q) and (%q, %q): hashes %x and %x", limit1, key1, limit2, key2, h1, h2)
		}
		if split := limit1 + key1; len(split) > 0 {
			for i := range min(len(split)+1, 64) { // all would take quadratic time
				if i != len(limit1) && Hash(seed, split[:i], split[i:]) == h1 {
					t.Errorf("%q splits into the same hash after %d and %d bytes", split, i, len(limit1))
				}
			}
		}
	})
}

// TestTheHashIsFixed pins a value from another implementation of XXH64. All versions of a node must agree on it.
func TestTheHashIsFixed(t *testing.T) {
	const want = 0x5b946977434fb642
	expect.Equal(t, "Hash", Hash(42, "api", "user:42"), want)
}

func TestLookingUpDoesNotAllocate(t *testing.T) {
	r := mustNew(t, Config{}, names("n", 10)...)
	if n := testing.AllocsPerRun(100, func() { // its run to warm up builds the table of backups
		p := int(Hash(0, "api", "user:42") % DefaultPartitions)
		owner, _ := r.Owner(p)
		backup, _ := r.Backup(p)
		if owner == backup {
			t.Error("wrong look-up")
		}
	}); n != 0 {
		t.Errorf("a look-up allocates %v times, want none: it is on the path of every request", n)
	}
}
