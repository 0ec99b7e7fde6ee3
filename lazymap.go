package jatah

import (
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
)

// lazyMap is a concurrent map that is made at its first write. An empty xsync.Map takes kilobytes.
type lazyMap[V any] struct {
	m atomic.Pointer[xsync.Map[string, V]]
}

// made returns the map for writing.
func (l *lazyMap[V]) made() *xsync.Map[string, V] {
	if l.m.Load() == nil {
		l.m.CompareAndSwap(nil, xsync.NewMap[string, V]())
	}
	return l.m.Load()
}

func (l *lazyMap[V]) Load(key string) (v V, ok bool) {
	if m := l.m.Load(); m != nil {
		return m.Load(key)
	}
	return v, false
}

func (l *lazyMap[V]) Range(f func(string, V) bool) {
	if m := l.m.Load(); m != nil {
		m.Range(f)
	}
}
