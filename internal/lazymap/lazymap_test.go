package lazymap

import (
	"maps"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestAMapIsMadeByItsFirstWrite(t *testing.T) {
	var m Map[string, *int]
	_, loaded := Load(&m, "a")
	_, deleted := Delete(&m, "a")
	expect.Equal(t, "an empty map has a value", loaded || deleted, false)
	expect.Equal(t, "entries of an empty map", Len(&m)+len(maps.Collect(All(&m))), 0)
	expect.Equal(t, "table of an empty map", m.table.Load(), nil)

	one, two := new(1), new(2)
	Store(&m, "a", one)
	Store(&m, "nil", nil)
	if v, loaded := LoadOrStore(&m, "a", two); v != one || !loaded {
		t.Errorf("LoadOrStore of a known key gives %v, %v", v, loaded)
	}
	if v, loaded := LoadOrStore(&m, "b", two); v != two || loaded {
		t.Errorf("LoadOrStore of a new key gives %v, %v", v, loaded)
	}
	if v, ok := Load(&m, "nil"); v != nil || !ok {
		t.Errorf("Load of a nil value gives %v, %v", v, ok)
	}
	if v, ok := Delete(&m, "a"); v != one || !ok {
		t.Errorf("Delete gives %v, %v", v, ok)
	}
	if got := maps.Collect(All(&m)); !maps.Equal(got, map[string]*int{"b": two, "nil": nil}) || Len(&m) != 2 {
		t.Errorf("the map has %d entries: %v", Len(&m), got)
	}
}
