package redis

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestReferenceListsExactlyTheCommands(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/redis.md")
	if err != nil {
		t.Fatal(err)
	}
	missing := maps.Clone(table)
	for _, row := range regexp.MustCompile("(?m)^\\| [a-z ]+ \\| `([A-Z._ ]+)` \\|$").FindAllSubmatch(page, -1) {
		for name := range strings.FieldsSeq(strings.ToLower(string(row[1]))) {
			if missing[name] == nil {
				t.Errorf("the page lists %s twice, or the port does not have it", name)
			}
			delete(missing, name)
		}
	}
	if len(missing) > 0 {
		t.Errorf("the page lacks %v", slices.Sorted(maps.Keys(missing)))
	}
}
