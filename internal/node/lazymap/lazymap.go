// Package lazymap has a concurrent map that takes no memory until it is written to.
package lazymap

import (
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
)

// Map is a concurrent map that is made at its first write. An empty xsync.Map takes kilobytes.
type Map[V any] struct {
	m atomic.Pointer[xsync.Map[string, V]]
}

// Writable returns the map for writing. The first call makes it.
func (l *Map[V]) Writable() *xsync.Map[string, V] {
	if l.m.Load() == nil {
		l.m.CompareAndSwap(nil, xsync.NewMap[string, V]())
	}
	return l.m.Load()
}

// Load returns the value of a key.
func (l *Map[V]) Load(key string) (v V, ok bool) {
	if m := l.m.Load(); m != nil {
		return m.Load(key)
	}
	return v, false
}

// Len returns the number of entries.
func (l *Map[V]) Len() int {
	if m := l.m.Load(); m != nil {
		return m.Size()
	}
	return 0
}

// Range calls f for each entry until f returns false.
func (l *Map[V]) Range(f func(string, V) bool) {
	if m := l.m.Load(); m != nil {
		m.Range(f)
	}
}
