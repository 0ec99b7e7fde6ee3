package fields

import (
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
)

// Fixed holds the header values that depend only on a limit's definition. Use FixedOf. It is immutable.
type Fixed struct {
	item   string // the RateLimit member up to "r="
	policy string // the RateLimit-Policy list
	limit  string // X-RateLimit-Limit
}

// FixedOf renders a definition as it holds for a key.
func FixedOf(l *jatah.Limit) Fixed {
	return Fixed{
		item:   string(appendItemName(nil, l.Name)),
		policy: string(AppendPolicy(nil, l)),
		limit:  strconv.FormatInt(l.Capacity(), 10),
	}
}

// One is Add for one item.
func (s *Set) One(o Options, wall func() time.Time, f *Fixed, d *jatah.Decision) {
	if !o.OmitRateLimit {
		s.b = appendAmounts(append(s.b, f.item...), d)
		s.done(RateLimit)
		s.policy = f.policy
	}
	if o.OmitXRateLimit && !o.Legacy {
		return
	}
	s.limit = f.limit
	s.left(o, wall, d)
}

// mostKept bounds the cache. It is far above a node's usual number of plans.
const mostKept = 1024

// Kept caches a value for each set of terms. The zero value is ready and safe for concurrent use.
type Kept[T any] struct {
	all sync.Map // of *jatah.KeyLimit to *T
	n   atomic.Int64
}

// Of returns the cached value for t. It calls from on a miss.
func (k *Kept[T]) Of(t *jatah.KeyLimit, from func(*jatah.KeyLimit) *T) *T {
	if x, ok := k.all.Load(t); ok {
		return x.(*T)
	}
	// The cache never learns that terms were replaced, so it drops everything when it is full.
	if k.n.Add(1) > mostKept {
		k.all.Clear()
		k.n.Store(1)
	}
	x := from(t)
	k.all.Store(t, x)
	return x
}
