package catalog

import (
	"testing"

	"github.com/jatah-io/jatah/internal/spec"
)

func TestKeysWithOneHashKeepTheirOverrides(t *testing.T) {
	a := &entry{expiry: Never, override: &spec.Override{Key: "a"}}
	b := &entry{expiry: Never, override: &spec.Override{Key: "b"}}
	both, _ := entryList{a}.with(b.override, b)
	onlyB, _ := both.with(a.override, nil)
	find := func(l entryList, key string) *entry { return l.find(key, 0, (*entry).applies) }
	got := [...]*entry{find(both, "a"), find(both, "b"), find(both, "c"), find(onlyB, "a"), find(onlyB, "b")}
	if want := [...]*entry{a, b, nil, nil, b}; got != want {
		t.Errorf("got the entries %v, want %v", got, want)
	}
}
