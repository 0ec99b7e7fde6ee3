package kv

import (
	"crypto/sha256"
	"sync"

	"github.com/jatah-io/jatah/ring"
)

const (
	// longestPlainKey is the longest key that is its own ThrottleKey, in bytes. The keys of limits are no longer.
	longestPlainKey = 1024
	// digestMark begins every other ThrottleKey.
	digestMark = 0
)

// ThrottleKey returns the key under which the throttles count a key of a space. Both keys are in the same slot.
//
// All throttles are one limit, so the result must tell the spaces apart.
// It must also be short, because it travels in single packets, and every node that has credit keeps it.
// So the result is either the key itself, or has this form:
// digestMark, the space in one byte, a {tag} of the slot, and the SHA-256 of the key.
//
// budget.ClearedWith reads the space.
func ThrottleKey(space int, key string) string {
	looksLikeDigest := key != "" && key[0] == digestMark
	if space == 0 && len(key) <= longestPlainKey && !looksLikeDigest {
		return key
	}
	tag := slotTags()[ring.Slot(key)]
	sum := sha256.Sum256([]byte(key))
	name := make([]byte, 0, 2*sha256.Size)
	name = append(name, digestMark, byte(space), '{', tag[0], tag[1], '}')
	return string(append(name, sum[:]...))
}

// slotTags has two bytes for each slot, which as a {tag} put a key into that slot.
var slotTags = sync.OnceValue(func() *[ring.Slots][2]byte {
	var tags [ring.Slots][2]byte
	for n := range 1 << 16 {
		tag := [2]byte{byte(n >> 8), byte(n)}
		if tag[0] != '}' && tag[1] != '}' {
			tags[ring.Slot(string(tag[:]))] = tag
		}
	}
	return &tags
})
