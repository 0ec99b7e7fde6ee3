package lazymap

import (
	"maps"
	"testing"
)

func TestAMapIsMadeByItsFirstWrite(t *testing.T) {
	var m Map[string, *int]
	m.Clear()
	_, loaded := m.Load("a")
	_, deleted := m.Delete("a")
	if loaded || deleted || m.Len() != 0 || len(maps.Collect(m.Range)) != 0 || m.m.Load() != nil {
		t.Fatal("an empty map has a value, or takes memory")
	}

	one, two := new(1), new(2)
	m.Store("a", one)
	m.Store("nil", nil)
	if v, loaded := m.LoadOrStore("a", two); v != one || !loaded {
		t.Errorf("LoadOrStore of a known key gives %v, %v", v, loaded)
	}
	if v, loaded := m.LoadOrCompute("b", func() *int { return two }); v != two || loaded {
		t.Errorf("LoadOrCompute of a new key gives %v, %v", v, loaded)
	}
	if v, ok := m.Load("nil"); v != nil || !ok {
		t.Errorf("Load of a nil value gives %v, %v", v, ok)
	}
	if v, ok := m.Delete("a"); v != one || !ok {
		t.Errorf("Delete gives %v, %v", v, ok)
	}
	if got := maps.Collect(m.Range); !maps.Equal(got, map[string]*int{"b": two, "nil": nil}) || m.Len() != 2 {
		t.Errorf("the map has %d entries: %v", m.Len(), got)
	}
	m.Clear()
	if _, ok := m.Load("b"); ok {
		t.Error("Clear has left a key")
	}
}
