package lib_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/keys"
)

func TestSplitKey(t *testing.T) {
	for _, parts := range [][]string{{"a"}, {"a", "b"}, {"", ""}, {"\x00"}, {"\x00\x01a"},
		{"a", "\x00", strings.Repeat("x", 300)}} {
		if got := keys.Split(keys.Join(parts...)); !slices.Equal(got, parts) {
			t.Errorf("%q became %q", parts, got)
		}
	}
	for _, key := range []string{"a", "\x00\x05ab", "\x00\x81\x00a", "\x00a", "\x00\x01ab",
		"\x00\xff\xff\xff\xff\xff\xff"} {
		if got := keys.Split(key); !slices.Equal(got, []string{key}) {
			t.Errorf("%q, which was not joined, became %q", key, got)
		}
	}
}

func FuzzSplitKey(f *testing.F) {
	f.Add("a")
	f.Add(keys.Join("a", "b"))
	f.Fuzz(func(t *testing.T, key string) {
		if got := keys.Join(keys.Split(key)...); got != key && keys.Split(key)[0] != key {
			t.Errorf("%q became %q", key, got)
		}
	})
}
