package kv

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/ring"
)

func TestEverySlotHasATag(t *testing.T) {
	for slot, tag := range slotTags() {
		if got := ring.Slot("{" + string(tag[:]) + "}key"); got != slot {
			t.Fatalf("the tag of slot %d leads to slot %d", slot, got)
		}
	}
}

func TestThrottleKeysAreShortAndApartAndKeepTheirSlot(t *testing.T) {
	long := strings.Repeat("k", 30_000)
	seen := map[string]bool{}
	for space := range Spaces {
		for _, key := range []string{"", "k", "a{b}c", long + "1", long + "2", long + "{b}", ThrottleKey(1, "k")} {
			name := ThrottleKey(space, key)
			if seen[name] || len(name) > longestPlainKey || ring.Slot(name) != ring.Slot(key) {
				t.Errorf("%.20q in space %d gives %.50q", key, space, name)
			}
			seen[name] = true
		}
	}
}
