package hybrid

import (
	"strings"
	"sync"
	"sync/atomic"
)

// maxTotals bounds the keys of one limit that DeclareTotal remembers. Real ones are constants of a configuration.
const maxTotals = 1024

// totals are the keys of a limit that all clients share. The zero value is empty. It is safe for concurrent use.
type totals struct {
	keys  sync.Map
	count atomic.Int32
}

// DeclareTotal says that all clients share a key, as when it protects a backend. Such a key is busy at all nodes, so a
// node that decides alone gives it only a share of the limit. Repeating the call takes no lock.
func (l *Limiter) DeclareTotal(key string) {
	t := &l.totals
	if _, known := t.keys.Load(key); known || t.count.Load() >= maxTotals {
		return
	}
	if _, known := t.keys.LoadOrStore(strings.Clone(key), nil); !known {
		t.count.Add(1)
	}
}

// isTotal reports whether all clients share a key: it was declared so, or it is the key of a parent. That one is
// recognized by having the name of its limit, because this node may not know the children that other nodes define.
func (l *Limiter) isTotal(key string) bool {
	_, declared := l.totals.keys.Load(key)
	return declared || key == l.Current().Name
}
