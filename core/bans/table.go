package bans

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// State describes a key that was denied or is banned. See middleware.BanState.
type State struct {
	*Scope
	Key            string
	Until          time.Time
	Level, Denials int
	Received       bool // another node has made the last ban, and this one has counted no denial since
}

// maxBans bounds the number of keys that a node tracks for its bans.
const maxBans = 16384

const banShards = 64 // a power of two

// meanKeyBytes is the budget for each key, in bytes. A shard holds fewer keys if they are longer on average.
const meanKeyBytes = 128

// banTable tracks denied keys in bounded memory.
type banTable struct {
	seed     maphash.Seed
	capacity int          // of each shard, in keys
	entries  atomic.Int64 // total entries; while it is 0, no request takes a lock
	shards   [banShards]banShard
}

type banShard struct {
	mu      sync.Mutex
	keys    map[uint64]*rankedEntry // by the hash of the key
	ranking ranking                 // of the same entries
	bytes   int                     // of the keys
	_       [8]byte                 // so that neighbours do not share a cache line
}

type banKey struct {
	scope *Scope
	key   string
}

func newBanTable(capacity int) *banTable {
	t := &banTable{seed: maphash.MakeSeed(), capacity: max(1, capacity/banShards)}
	for i := range t.shards {
		t.shards[i].keys = make(map[uint64]*rankedEntry)
	}
	return t
}

// shard uses a secret hash, so a client cannot flood one shard to evict its own keys.
func (t *banTable) shard(k banKey) (s *banShard, hash uint64) {
	hash = maphash.Comparable(t.seed, k)
	return &t.shards[hash%banShards], hash
}

// find returns the entry of a key, or nil.
func (s *banShard) find(k banKey, hash uint64) *rankedEntry {
	if entry := s.keys[hash]; entry != nil && entry.key == k {
		return entry
	}
	return nil
}

// remaining returns the remainder of the key's ban, and the time until the limit would admit the last denied request.
func (t *banTable) remaining(now clock.Instant, k banKey) (remaining, limitWait time.Duration) {
	if t.entries.Load() == 0 {
		return 0, 0
	}
	entry := t.get(k)
	return max(0, entry.until.Sub(now)), max(0, entry.admitsAt.Sub(now))
}

// deny records a denial by the limit. See [banEntry.deny] for the results.
func (t *banTable) deny(now clock.Instant, k banKey, d Denial, p *Policy) (remaining time.Duration, share bool) {
	s, hash := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := t.entry(s, k, hash, now)
	remaining, share = entry.deny(now, d, p)
	s.ranking.place(entry, now)
	return remaining, share
}

// adopt records the ban of another node.
func (t *banTable) adopt(now clock.Instant, k banKey, b *sharedBan) {
	s, hash := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := t.entry(s, k, hash, now)
	entry.adopt(now, b)
	s.ranking.place(entry, now)
}

// clearWait records that the limit admits a key now.
func (t *banTable) clearWait(k banKey) {
	s, hash := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	if entry := s.find(k, hash); entry != nil {
		entry.admitsAt = 0
	}
}

// get returns a copy of a key's entry, or the zero value.
func (t *banTable) get(k banKey) banEntry {
	s, hash := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	if entry := s.find(k, hash); entry != nil {
		return entry.banEntry
	}
	return banEntry{}
}

// entry finds or adds the entry of a key. The caller holds s.mu, and must place the entry in the ranking.
func (t *banTable) entry(s *banShard, k banKey, hash uint64, now clock.Instant) *rankedEntry {
	entry := s.keys[hash]
	if entry != nil {
		if entry.key == k {
			return entry
		}
		t.drop(s, entry) // two keys with one hash, which 64 secret bits make as good as impossible
	}
	for t.full(s, k.key) {
		entry = t.evict(s, now) // a flood reuses the memory
	}
	if entry == nil {
		entry = new(rankedEntry)
	}
	k.key = strings.Clone(k.key) // it may be part of a large header
	*entry = rankedEntry{banEntry: banEntry{quietSince: now}, key: k, hash: hash, index: unranked}
	s.keys[hash] = entry
	s.bytes += len(k.key)
	t.entries.Add(1)
	return entry
}

// full reports whether a new key would exceed the capacity of a shard. An empty shard accepts any key.
func (t *banTable) full(s *banShard, key string) bool {
	tooLong := len(s.keys) > 0 && s.bytes+len(key) > t.capacity*meanKeyBytes
	return tooLong || len(s.keys) >= t.capacity
}

// evict deletes the expired entries, or else the least important one, which it returns.
func (t *banTable) evict(s *banShard, now clock.Instant) (least *rankedEntry) {
	before := len(s.keys)
	t.age(s, now)
	if len(s.keys) == before {
		least = s.ranking.slots[0].entry
		t.drop(s, least)
	}
	return least
}

// age brings the entries of a shard and their ranking up to date, and deletes the expired ones. It reads them only if
// time has changed one, so a flood of new keys does not read the whole shard for each key.
func (t *banTable) age(s *banShard, now clock.Instant) {
	if now < s.ranking.validUntil {
		return
	}
	for _, entry := range s.keys {
		entry.age(now)
		if entry.expired(now) {
			t.drop(s, entry)
		}
	}
	s.ranking.rebuild(now)
}

func (t *banTable) drop(s *banShard, entry *rankedEntry) {
	delete(s.keys, entry.hash)
	s.ranking.remove(entry)
	s.bytes -= len(entry.key.key)
	t.entries.Add(-1)
}

// remove forgets a key, and reports whether there was anything to forget.
func (t *banTable) remove(now clock.Instant, k banKey) bool {
	s, hash := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.find(k, hash)
	if entry == nil {
		return false
	}
	t.drop(s, entry)
	entry.age(now)
	return !entry.expired(now)
}

// list returns the bans of a rule, the longest bans first. "" means all rules.
func (t *banTable) list(now clock.Instant, rule string, at func(clock.Instant) time.Time) (all []State) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		t.age(s, now)
		for _, entry := range s.keys {
			k := entry.key
			if rule != "" && rule != k.scope.Rule {
				continue
			}
			p := State{Scope: k.scope, Key: k.key, Level: int(entry.level), Denials: int(entry.denials)}
			p.Received = entry.received && entry.denials == 0
			if entry.until > now {
				p.Until = at(entry.until)
			}
			all = append(all, p)
		}
		s.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b State) int {
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Denials, a.Denials),
			cmp.Compare(a.Rule, b.Rule), cmp.Compare(a.Key, b.Key))
	})
	return all
}
