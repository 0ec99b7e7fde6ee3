// Package grant holds what a node may decide by itself for the busy keys that standing credit cannot serve: tokens
// that the key's owner has granted, and the owner's last refusal. Entry.Spend and Entry.CachedDenial take no lock.
//
// A key that is not busy has no entry. A [Table] finds the entries of one limit, and the [Cache] has those of all.
// Each granted token is left (it is credit), used or returned. A report tells the owner these sums, and renews the
// credit. An entry is settled when the owner knows what has become of all tokens.
//
// All times are nanoseconds of this node's clock.
package grant

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/keytable"
	"github.com/jatah-io/jatah/internal/roundtrip"
)

// maxEntries bounds the work of a tick. Further busy keys ask their owners.
const maxEntries = 1 << 16

// Config is what a Cache needs.
type Config struct {
	Tick     int64
	TTL      int64 // of credit, from the request that brought or renewed it
	Budget   *budget.Budget
	Farthest *roundtrip.Farthest
}

// Cache has the entries of all limits of a node. It is safe for concurrent use.
type Cache struct {
	cfg    Config
	recent [1 << 14]atomic.Uint64 // see Touch

	mu      sync.Mutex
	entries []*Entry
	lastID  uint64
}

// NewCache returns an empty cache.
func NewCache(cfg Config) *Cache { return &Cache{cfg: cfg} }

// Table finds the entries of one limit. It is safe for concurrent use.
type Table struct {
	// Count is told of decisions that were made without a lock, at each tick.
	Count func(policy *owner.Policy, key string, allowed, tokens, denied int64)
	// CountBlocked is told of the refusals of Entry.CountBlocked, at each tick.
	CountBlocked func(policy *owner.Policy, key string, denied int64)

	index  index.Index[Entry] // under the lock of the cache
	closed atomic.Bool
}

// Find returns the entry of a key, or nil.
func (t *Table) Find(key string) *Entry {
	if t.index.Empty() {
		return nil
	}
	if e := t.index.Get(hashOf(key)); e != nil && e.Key == key {
		return e
	}
	return nil
}

func hashOf(key string) uint64 { return uint64(keytable.HashOf(key)) }

// Close ends all credit of a table. The next tick drops the entries.
func (c *Cache) Close(t *Table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.closed.Store(true)
	for e := range t.index.All {
		t.index.Delete(hashOf(e.Key))
	}
}

// A slot of Cache.recent has 24 bits of the hash, 8 of the count, and 32 of the time of the first use.
const (
	tagShift   = 40
	countShift = 32
	oneUse     = 1 << countShift
	timeShift  = 20 // the time counts in units of about a millisecond
)

// Touch notes a use of the key with this hash, and returns the number of its uses within about a second.
// The count starts anew when it reaches busy, which is below 256. It may be too low, because keys share slots.
func (c *Cache) Touch(hash uint64, now int64, busy int) int {
	slot := &c.recent[(hash>>16)%uint64(len(c.recent))]
	old := slot.Load()
	at := uint32(now >> timeShift)
	first := (hash>>tagShift)<<tagShift | oneUse | uint64(at)
	uses := int(uint8(old >> countShift))
	age := at - uint32(old)
	if age > uint32(time.Second>>timeShift) {
		slot.Store(first)
		return 1
	}
	if sameKey := old>>tagShift == hash>>tagShift; sameKey {
		if uses+1 >= busy {
			slot.Store(first)
			return busy
		}
		slot.Store(old + oneUse)
		return uses + 1
	}
	dice := ((hash ^ uint64(now)) * 0x9e3779b97f4a7c15) >> 61 // 0 to 7
	switch {
	case uses < 2 && dice < 4:
		// A coin decides between two new keys. Otherwise keys that take turns would push each other out for ever.
		slot.Store(first)
	case dice == 0: // a busy key wears down a quiet one that has its slot
		slot.Store(old - oneUse)
	}
	return 1
}

// Add returns the entry of a key, and makes one if there is none. It returns nil if there is no room.
func (c *Cache) Add(t *Table, key string, now int64) *Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.index.Get(hashOf(key)) != nil || t.closed.Load() {
		return t.Find(key)
	}
	if int64(len(c.entries)) >= min(maxEntries, c.cfg.Budget.MaxKeys()) {
		return nil
	}
	if !c.cfg.Budget.Take(budget.Credit, size(key)) {
		return nil
	}
	c.lastID++
	e := &Entry{Key: strings.Clone(key), table: t, cfg: &c.cfg, id: c.lastID, usedAt: now}
	if len(key) <= len(e.short) {
		copy(e.short[:], key)
		e.Key = unsafe.String(&e.short[0], len(key))
	}
	t.index.Put(hashOf(key), e)
	c.entries = append(c.entries, e)
	return e
}

func size(key string) int64 {
	const inIndex = 120 // with a refusal
	return int64(unsafe.Sizeof(Entry{})) + inIndex + int64(len(key))
}

// Entries returns all entries. The caller must not change the slice.
func (c *Cache) Entries() []*Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries
}

// Tick ends credit that is idle or was not renewed, and drops the entries of quiet keys.
// It calls report for each entry whose owner must hear of it. The caller then calls Entry.Reported once.
func (c *Cache) Tick(now int64, report func(*Entry)) {
	dropped := false
	for _, e := range c.Entries() {
		if e.tick(now) {
			report(e)
		}
		dropped = dropped || e.dropped.Load()
	}
	if !dropped {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = slices.DeleteFunc(slices.Clone(c.entries), func(e *Entry) bool {
		if !e.dropped.Load() {
			return false
		}
		e.table.index.Delete(hashOf(e.Key))
		c.cfg.Budget.Add(budget.Credit, -size(e.Key))
		return true
	})
}
