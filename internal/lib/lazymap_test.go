package lib_test

import (
	"maps"
	"reflect"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/lazymap"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestAMapIsMadeByItsFirstWrite(t *testing.T) {
	var m lazymap.Map[string, *int]
	_, loaded := lazymap.Load(&m, "a")
	_, deleted := lazymap.Delete(&m, "a")
	expect.Equal(t, "an empty map has a value", loaded || deleted, false)
	expect.Equal(t, "entries of an empty map", lazymap.Len(&m)+len(maps.Collect(lazymap.All(&m))), 0)
	expect.Equal(t, "an empty map is still the zero value", reflect.ValueOf(&m).Elem().IsZero(), true)

	one, two := new(1), new(2)
	lazymap.Store(&m, "a", one)
	lazymap.Store(&m, "b", two)
	lazymap.Store(&m, "nil", nil)
	if v, ok := lazymap.Load(&m, "nil"); v != nil || !ok {
		t.Errorf("Load of a nil value gives %v, %v", v, ok)
	}
	if v, ok := lazymap.Delete(&m, "a"); v != one || !ok {
		t.Errorf("Delete gives %v, %v", v, ok)
	}
	got := maps.Collect(lazymap.All(&m))
	if !maps.Equal(got, map[string]*int{"b": two, "nil": nil}) || lazymap.Len(&m) != 2 {
		t.Errorf("the map has %d entries: %v", lazymap.Len(&m), got)
	}
}
