package catalog

import (
	"testing"

	"github.com/jatah-io/jatah/hybrid/spec"
)

func TestKeysWithOneHashKeepTheirOverrides(t *testing.T) {
	var table overrideTable
	a, b := &entry{override: &spec.Override{Key: "a"}}, &entry{override: &spec.Override{Key: "b"}}
	table.setKey("a", 7, a)
	table.setKey("b", 7, b)
	both := table.ofKey("a", 7) == a && table.ofKey("b", 7) == b && table.ofKey("c", 7) == nil
	table.setKey("a", 7, nil)
	if !both || table.ofKey("a", 7) != nil || table.ofKey("b", 7) != b {
		t.Error("the table has mixed the keys up")
	}
}
