package render

import (
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid"
)

// Fixed is a limit's definition with the header values that depend only on it. Use FixedOf. It is immutable.
type Fixed struct {
	*hybrid.KeyLimit
	item   string // the RateLimit member up to "r="
	policy string // the RateLimit-Policy list
	limit  string // X-RateLimit-Limit
}

// FixedOf renders a definition as it holds for a key.
func FixedOf(l *hybrid.KeyLimit) *Fixed {
	return &Fixed{
		KeyLimit: l,
		item:     string(appendSFString(nil, l.Name)) + ";r=",
		policy:   string(AppendPolicy(nil, l)),
		limit:    strconv.FormatInt(l.Capacity, 10),
	}
}

// maxCached bounds a Cache. It is far above a node's usual number of plans.
const maxCached = 1024

// Cache holds a value for each definition. The zero value is ready and safe for concurrent use.
type Cache[T any] struct {
	all sync.Map // of *hybrid.KeyLimit to T
	n   atomic.Int64
}

// Of returns the cached value for a definition. It calls build on a miss.
func (c *Cache[T]) Of(l *hybrid.KeyLimit, build func(*hybrid.KeyLimit) T) T {
	if x, ok := c.all.Load(l); ok {
		return x.(T)
	}
	// The cache never learns that a definition was replaced, so it drops everything when it is full.
	if c.n.Add(1) > maxCached {
		c.all.Clear()
		c.n.Store(1)
	}
	x := build(l)
	c.all.Store(l, x)
	return x
}
