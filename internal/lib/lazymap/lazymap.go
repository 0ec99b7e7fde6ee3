// Package lazymap has a concurrent map that is read without a lock, and takes no memory until it is written to.
//
// Use it instead of xsync.Map and sync.Map in each type that a node points to. Go compiles all methods of a generic
// type again in each package that can reach the type, even through unexported fields, which takes about a second per
// package for the maps of a node. A generic function is compiled only where it is called. So Map has no methods, and
// its field does not name the type of the xsync.Map.
package lazymap

import (
	"iter"
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
)

// Map is a concurrent map that is made at its first write. An empty xsync.Map takes kilobytes.
// The zero value is empty. It must not be copied. V should be a pointer, because a write allocates for other values.
type Map[K comparable, V any] struct {
	table atomic.Value // *xsync.Map[K, any], so that maps with the same type of key share their code
}

// readable returns the table of m, or nil before the first write.
func readable[K comparable, V any](m *Map[K, V]) *xsync.Map[K, any] {
	table, _ := m.table.Load().(*xsync.Map[K, any])
	return table
}

// writable returns the table of m. The first call makes it.
func writable[K comparable, V any](m *Map[K, V]) *xsync.Map[K, any] {
	if readable(m) == nil {
		m.table.CompareAndSwap(nil, xsync.NewMap[K, any]())
	}
	return readable(m)
}

// Load returns the value of a key.
func Load[K comparable, V any](m *Map[K, V], key K) (v V, ok bool) {
	if table := readable(m); table != nil {
		found, _ := table.Load(key)
		v, ok = found.(V)
	}
	return v, ok
}

// Store sets the value of a key.
func Store[K comparable, V any](m *Map[K, V], key K, v V) { writable(m).Store(key, v) }

// Delete removes a key. It returns the value that the key had.
func Delete[K comparable, V any](m *Map[K, V], key K) (v V, ok bool) {
	if table := readable(m); table != nil {
		found, _ := table.LoadAndDelete(key)
		v, ok = found.(V)
	}
	return v, ok
}

// Len returns the number of entries.
func Len[K comparable, V any](m *Map[K, V]) int {
	if table := readable(m); table != nil {
		return table.Size()
	}
	return 0
}

// All yields the entries in no order. The loop may change the map.
func All[K comparable, V any](m *Map[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if table := readable(m); table != nil {
			table.Range(func(key K, found any) bool {
				v, _ := found.(V)
				return yield(key, v)
			})
		}
	}
}
