package kv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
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
	for space := range spaces {
		for _, key := range []string{"", "k", "a{b}c", long + "1", long + "2", long + "{b}", ThrottleKey(1, "k")} {
			name := ThrottleKey(space, key)
			what := fmt.Sprintf("ThrottleKey(%d, %.20q)", space, key)
			expect.Equal(t, what+" is taken", seen[name], false)
			expect.Equal(t, "slot of "+what, ring.Slot(name), ring.Slot(key))
			expect.InRange(t, "length of "+what, len(name), 0, longestPlainKey)
			seen[name] = true
		}
	}
}
