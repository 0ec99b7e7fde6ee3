// Package grant lets a node decide locally for hot keys that an allowance cannot serve. For each such key, an [Entry]
// holds the tokens that the owner has granted, and caches the owner's last denial. A [Table] indexes the entries of one
// limit, and the [Cache] has those of all limits.
//
// # Invariants
//
//   - Every granted token is left, used or returned. A delta is written as these running totals, so a lost or
//     duplicated message is harmless. An entry is settled once the owner has confirmed all tokens as used or returned.
//   - No token is spent later than Config.TTL after the request that obtained or renewed the grant was sent.
//   - A grant and a denial are valid only for the policy and the window in which the owner issued them.
//
// # Locking
//
// [Table.Find], [Entry.Spend] and [Entry.CachedDenial] take no lock. Cache.mu is a leaf lock, and is never held
// together with Entry.mu. Table.Count runs under Entry.mu, and acquires the locks of the statistics.
//
// All instants are on this node's clock.
package grant

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/keytable"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/roundtrip"
)

// maxEntries bounds the work of a tick. Takes for further hot keys are forwarded.
const maxEntries = 1 << 16

// Config configures a Cache.
type Config struct {
	Tick     time.Duration
	TTL      time.Duration // of a grant, from the request that obtained or renewed it
	Budget   *budget.Budget
	Farthest *roundtrip.Farthest
}

// Cache holds the entries of all limits of a node. It is safe for concurrent use.
type Cache struct {
	cfg    Config
	recent [1 << 14]atomic.Uint64 // see Touch

	mu      sync.Mutex
	entries []*Entry
	lastID  uint64
}

// NewCache returns an empty cache.
func NewCache(cfg Config) *Cache { return &Cache{cfg: cfg} }

// Table indexes the entries of one limit. It is safe for concurrent use.
type Table struct {
	// Count receives the lock-free decisions of a key, within a tick. denied does not include blocked.
	Count func(policy *owner.Policy, key string, allowed, tokens, denied, blocked int64)

	index  index.Index[Entry] // writes are guarded by Cache.mu
	closed atomic.Bool
}

// Find returns the entry of a key, or nil.
func (t *Table) Find(key string) *Entry {
	if index.Empty(&t.index) {
		return nil
	}
	if e := index.Get(&t.index, hashOf(key)); e != nil && e.Key == key {
		return e
	}
	return nil
}

func hashOf(key string) uint64 { return uint64(keytable.HashOf(key)) }

// Close ends all grants of a table. The next tick drops the entries.
func (c *Cache) Close(t *Table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.closed.Store(true)
	for e := range index.All(&t.index) {
		e.closed.Store(true)
		index.Delete(&t.index, hashOf(e.Key))
	}
}

// Open lets a closed table have entries again. The earlier ones stay closed.
func (t *Table) Open() { t.closed.Store(false) }

// A slot of Cache.recent packs 24 bits of the hash, an 8-bit count, and 32 bits of the time of the first request.
const (
	tagShift   = 40
	countShift = 32
	oneUse     = 1 << countShift
	timeShift  = 20 // the unit of that time is about a millisecond
)

// Touch records a request for the key with this hash, and reports whether that makes hot requests within about a
// second. The count then restarts. It may be too low, because keys share slots. hot must be from 2 to 255.
func (c *Cache) Touch(hash uint64, now clock.Instant, hot int) bool {
	slot := &c.recent[(hash>>16)%uint64(len(c.recent))]
	old := slot.Load()
	at := uint32(now >> timeShift)
	first := (hash>>tagShift)<<tagShift | oneUse | uint64(at)
	count := int(uint8(old >> countShift))
	sameKey := old>>tagShift == hash>>tagShift
	random := ((hash ^ uint64(now)) * 0x9e3779b97f4a7c15) >> 61 // 0 to 7
	switch age := at - uint32(old); {
	case age > uint32(time.Second>>timeShift):
		slot.Store(first)
	case sameKey && count+1 >= hot:
		slot.Store(first)
		return true
	case sameKey:
		slot.Store(old + oneUse)
	case count < 2 && random < 4:
		// Choose between two new keys at random, or alternating keys would evict each other forever.
		slot.Store(first)
	case random == 0: // a hot key gradually displaces a cold one from its slot
		slot.Store(old - oneUse)
	}
	return false
}

// Add returns the entry of a key, creating it if necessary. It returns nil if the cache is full.
func (c *Cache) Add(t *Table, key string, now clock.Instant) *Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index.Get(&t.index, hashOf(key)) != nil || t.closed.Load() {
		return t.Find(key)
	}
	if int64(len(c.entries)) >= c.capacity() {
		return nil
	}
	if !c.cfg.Budget.Take(budget.Escrow, size(key)) {
		return nil
	}
	c.lastID++
	// Without an entry, the node has missed any invalidation of a denial that is in flight.
	e := &Entry{Key: strings.Clone(key), table: t, cfg: &c.cfg, id: c.lastID, usedAt: now, invalidatedAt: now}
	if len(key) <= len(e.short) {
		copy(e.short[:], key)
		e.Key = unsafe.String(&e.short[0], len(key))
	}
	index.Put(&t.index, hashOf(key), e)
	c.entries = append(c.entries, e)
	return e
}

// capacity returns the most entries that the cache can have.
func (c *Cache) capacity() int64 {
	return min(maxEntries, c.cfg.Budget.MaxKeys(), c.cfg.Budget.MaxBytes()/size(""))
}

func size(key string) int64 {
	const inIndex = 120 // including a denial
	return int64(unsafe.Sizeof(Entry{})) + inIndex + int64(len(key))
}

// Entries returns all entries. The caller must not change the slice.
func (c *Cache) Entries() []*Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries
}

// Tick returns grants that are idle or expired, and drops the entries of keys that have gone cold. It calls send for
// each entry that has something to tell its owner. The caller must then call Entry.DeltaDone once.
// Call Tick from one goroutine at a time.
//
// Entries that hold only a denial keep at most half of the cache, and the newest of them are dropped. Otherwise a
// botnet would leave no room for the grants of busy keys.
func (c *Cache) Tick(now clock.Instant, send func(*Entry)) {
	dropped, roomForDenials := false, c.capacity()/2
	for _, e := range c.Entries() {
		if e.tick(now) {
			send(e)
		} else if !e.dropped && e.holdsOnlyDenial() {
			//jatah:mutant denials-leave-room-for-grants
			if roomForDenials <= 0 {
				e.evictDenial(now)
			}
			roomForDenials--
		}
		dropped = dropped || e.dropped
	}
	if !dropped {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = slices.DeleteFunc(slices.Clone(c.entries), func(e *Entry) bool {
		if !e.dropped {
			return false
		}
		if !e.closed.Load() { // otherwise the key may have a new entry
			index.Delete(&e.table.index, hashOf(e.Key))
		}
		c.cfg.Budget.Add(budget.Escrow, -size(e.Key))
		return true
	})
}
