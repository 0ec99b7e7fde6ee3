// Package lazymap has a concurrent map that is read without a lock, and takes no memory until it is written to.
//
// Use it instead of xsync.Map and sync.Map in each type that a node points to. Go compiles all methods of a generic
// type again in each package that can reach the type, even through unexported fields. Those maps have many large
// methods. Here, all maps with the same type of key share them.
package lazymap

import (
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
)

// Map is a concurrent map that is made at its first write. An empty xsync.Map takes kilobytes.
// The zero value is empty. It must not be copied. V should be a pointer, because a write allocates for other values.
type Map[K comparable, V any] struct {
	m atomic.Pointer[xsync.Map[K, any]]
}

// writable returns the map for writing. The first call makes it.
func (l *Map[K, V]) writable() *xsync.Map[K, any] {
	if l.m.Load() == nil {
		l.m.CompareAndSwap(nil, xsync.NewMap[K, any]())
	}
	return l.m.Load()
}

// Load returns the value of a key.
func (l *Map[K, V]) Load(key K) (v V, ok bool) {
	if m := l.m.Load(); m != nil {
		found, _ := m.Load(key)
		v, ok = found.(V)
	}
	return v, ok
}

// Store sets the value of a key.
func (l *Map[K, V]) Store(key K, v V) { l.writable().Store(key, v) }

// LoadOrStore returns the value of a key and true. If the key has none, it stores v, and returns v and false.
func (l *Map[K, V]) LoadOrStore(key K, v V) (actual V, loaded bool) {
	found, loaded := l.writable().LoadOrStore(key, v)
	actual, _ = found.(V)
	return actual, loaded
}

// LoadOrCompute is like LoadOrStore, but calls compute for the value. Other writes of the key wait meanwhile.
func (l *Map[K, V]) LoadOrCompute(key K, compute func() V) (actual V, loaded bool) {
	found, loaded := l.writable().LoadOrCompute(key, func() (any, bool) { return compute(), false })
	actual, _ = found.(V)
	return actual, loaded
}

// Clear removes all keys.
func (l *Map[K, V]) Clear() {
	if m := l.m.Load(); m != nil {
		m.Clear()
	}
}

// Delete removes a key. It returns the value that the key had.
func (l *Map[K, V]) Delete(key K) (v V, ok bool) {
	if m := l.m.Load(); m != nil {
		found, _ := m.LoadAndDelete(key)
		v, ok = found.(V)
	}
	return v, ok
}

// Len returns the number of entries.
func (l *Map[K, V]) Len() int {
	if m := l.m.Load(); m != nil {
		return m.Size()
	}
	return 0
}

// Range calls f for each entry until f returns false. f may change the map.
func (l *Map[K, V]) Range(f func(K, V) bool) {
	if m := l.m.Load(); m != nil {
		m.Range(func(key K, found any) bool {
			v, _ := found.(V)
			return f(key, v)
		})
	}
}
