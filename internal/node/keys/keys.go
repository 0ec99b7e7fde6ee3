// Package keys joins, splits and checks the keys of limits.
package keys

import (
	"encoding/binary"
	"strings"

	"github.com/jatah-io/jatah/hybrid"
)

// Max is the longest key in bytes.
const Max = hybrid.MaxKey

// Join implements jatah.Key. A joined key is a zero byte, and then each part with its length before it.
func Join(parts ...string) string {
	if len(parts) == 1 && !strings.HasPrefix(parts[0], "\x00") {
		return parts[0]
	}
	n := 1
	for _, p := range parts {
		n += binary.MaxVarintLen16 + len(p)
	}
	b := make([]byte, 1, n) // begins with the zero byte
	for _, p := range parts {
		b = binary.AppendUvarint(b, uint64(len(p)))
		b = append(b, p...)
	}
	return string(b)
}

// Split returns the parts of a joined key. Any other key is one part.
func Split(key string) []string {
	rest, joined := strings.CutPrefix(key, "\x00")
	if !joined {
		return []string{key}
	}
	var parts []string
	for rest != "" {
		var size [binary.MaxVarintLen16]byte
		n, used := binary.Uvarint(size[:copy(size[:], rest)])
		if used <= 0 || n > uint64(len(rest)-used) {
			return []string{key}
		}
		parts = append(parts, rest[used:used+int(n)])
		rest = rest[used+int(n):]
	}
	if Join(parts...) != key {
		return []string{key}
	}
	return parts
}

// Check returns an error if the key is empty or too long.
func Check(key string) error { return hybrid.CheckKey(key) }
