// Package keys joins and splits the keys of limits.
package keys

import (
	"encoding/binary"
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
	rest, joined := strings.CutPrefix(prefix, "\x00")
	if !joined {
		return nil, false
	}
	for rest != "" {
		head := rest[:min(len(rest), binary.MaxVarintLen16)]
		length, lengthBytes := binary.Uvarint([]byte(head))
		if lengthBytes <= 0 || length > uint64(len(rest)-lengthBytes) {
			return nil, false
		}
		rest = rest[lengthBytes:]
		parts = append(parts, rest[:length])
		rest = rest[length:]
	}
	if Prefix(parts...) != prefix { // Prefix writes each list in one way only
		return nil, false
	}
	return parts, true
}
