// Package keys joins and splits the keys of limits.
package keys

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"iter"
	"slices"
	"strings"
)

// Join implements jatah.Key. A joined key is a zero byte, and then each part with its length before it.
func Join(parts ...string) string {
	if len(parts) == 1 && !strings.HasPrefix(parts[0], "\x00") {
		return parts[0]
	}
	return Prefix(parts...)
}

// Prefix implements jatah.KeyPrefix. It is Join, but a single part is joined too.
func Prefix(parts ...string) string {
	size := 1
	for _, p := range parts {
		size += binary.MaxVarintLen16 + len(p)
	}
	b := make([]byte, 1, size) // begins with the zero byte
	for _, p := range parts {
		b = binary.AppendUvarint(b, uint64(len(p)))
		b = append(b, p...)
	}
	return string(b)
}

// Split returns the parts of a joined key. Any other key is one part.
func Split(key string) []string {
	parts, joined := SplitPrefix(key)
	if !joined || Join(parts...) != key {
		return []string{key}
	}
	return parts
}

// SplitPrefix returns the parts that [Prefix] has joined. ok is false for any other text.
func SplitPrefix(prefix string) (parts []string, ok bool) {
	if !IsJoined(prefix) {
		return nil, false
	}
	parts = slices.Collect(Parts(prefix))
	if Prefix(parts...) != prefix { // Prefix writes each list in one way only
		return nil, false
	}
	return parts, true
}

// IsJoined reports whether a key begins like a result of [Prefix].
func IsJoined(key string) bool { return key != "" && key[0] == 0 }

// Parts yields the parts of a joined key, up to the first that is malformed. Any other key has none.
// It does not allocate, so a take may call it.
func Parts(key string) iter.Seq[string] {
	return func(yield func(string) bool) {
		rest, joined := strings.CutPrefix(key, "\x00")
		for joined && rest != "" {
			length, lengthBytes := binary.Uvarint([]byte(rest[:min(len(rest), binary.MaxVarintLen64)]))
			if lengthBytes <= 0 || length > uint64(len(rest)-lengthBytes) {
				return
			}
			rest = rest[lengthBytes:]
			if !yield(rest[:length]) {
				return
			}
			rest = rest[length:]
		}
	}
}

// Claimed marks a part that the client has chosen, where it could otherwise be the key of another client.
// All other values keep their spelling, because operators type them into overrides and commands.
const Claimed = "claimed:"

// Unclaimed returns a key without the mark [Claimed] on its parts. It allocates only for a joined key with that mark.
func Unclaimed(key string) string {
	if !IsJoined(key) || !strings.Contains(key, Claimed) {
		return strings.TrimPrefix(key, Claimed)
	}
	parts := Split(key)
	for i, part := range parts {
		parts[i] = strings.TrimPrefix(part, Claimed)
	}
	return Join(parts...)
}

// Digest returns what stands for a hashed part: its SHA-256 in lowercase hexadecimal.
func Digest(part string) string {
	sum := sha256.Sum256([]byte(part))
	return hex.EncodeToString(sum[:])
}

// IsDigest reports whether a part could be a result of [Digest].
func IsDigest(part string) bool {
	return len(part) == 2*sha256.Size && strings.Trim(part, "0123456789abcdef") == ""
}
