package middleware

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// BanState is the state of a key that was denied or is banned. See [Ban].
type BanState struct {
	Rule, Key string
	Until     time.Time // the end of the ban; zero: it is not banned now
	Level     int       // how many steps longer than the first its next ban will be
	Denials   int       // since its last ban
}

// maxBans bounds the number of keys that a RuleSet tracks for its bans.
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
	mu    sync.Mutex
	keys  map[banKey]*banEntry
	bytes int      // of the keys
	_     [40]byte // so that neighbours do not share a cache line
}

type banKey struct{ rule, key string }

func newBanTable(capacity int) *banTable {
	t := &banTable{seed: maphash.MakeSeed(), capacity: max(1, capacity/banShards)}
	for i := range t.shards {
		t.shards[i].keys = make(map[banKey]*banEntry)
	}
	return t
}

// shard uses a secret hash, so a client cannot flood one shard to evict its own keys.
func (t *banTable) shard(k banKey) *banShard {
	return &t.shards[maphash.Comparable(t.seed, k)%banShards]
}

// remaining returns the remainder of the key's ban, and the time until the limit would admit the last denied request.
func (t *banTable) remaining(now int64, rule, key string) (remaining, limitWait int64) {
	if t.entries.Load() == 0 {
		return 0, 0
	}
	k := banKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.keys[k]
	if entry == nil {
		return 0, 0
	}
	return max(0, entry.until-now), max(0, entry.admitsAt-now)
}

// deny records a denial by the limit. It returns the rest of the key's ban, or 0.
func (t *banTable) deny(now int64, rule, key string, wait int64, p *banPolicy) int64 {
	k := banKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.keys[k]
	if entry == nil {
		for t.full(s, key) {
			t.evict(s, key, now)
		}
		entry = &banEntry{policy: p, quietSince: now}
		k.key = strings.Clone(key) // it may be part of a large header
		s.keys[k] = entry
		s.bytes += len(key)
		t.entries.Add(1)
	}
	entry.admitsAt = saturatingAdd(now, wait)
	entry.policy = p // a reload may have changed the settings
	return entry.deny(now)
}

// full reports whether a new key would exceed the capacity of a shard. An empty shard accepts any key.
func (t *banTable) full(s *banShard, key string) bool {
	tooLong := len(s.keys) > 0 && s.bytes+len(key) > t.capacity*meanKeyBytes
	return tooLong || len(s.keys) >= t.capacity
}

// evict deletes expired entries, or else the least important one.
func (t *banTable) evict(s *banShard, key string, now int64) {
	var victimKey banKey
	var victim *banEntry
	for k, entry := range s.keys {
		entry.age(now)
		if entry.expired(now) {
			t.drop(s, k)
		} else if victim == nil || entry.less(victim, now) {
			victimKey, victim = k, entry
		}
	}
	if t.full(s, key) {
		t.drop(s, victimKey)
	}
}

func (t *banTable) drop(s *banShard, k banKey) {
	delete(s.keys, k)
	s.bytes -= len(k.key)
	t.entries.Add(-1)
}

// remove forgets a key, and reports whether there was anything to forget.
func (t *banTable) remove(now int64, rule, key string) bool {
	k := banKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.keys[k]
	if entry == nil {
		return false
	}
	entry.age(now)
	t.drop(s, k)
	return !entry.expired(now)
}

// list returns the bans of a rule, the longest bans first. "" means all rules.
func (t *banTable) list(now int64, rule string, at func(int64) time.Time) (all []BanState) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for k, entry := range s.keys {
			entry.age(now)
			if entry.expired(now) {
				t.drop(s, k)
				continue
			}
			if rule != "" && rule != k.rule {
				continue
			}
			p := BanState{Rule: k.rule, Key: k.key, Level: int(entry.level), Denials: int(entry.denials)}
			if entry.until > now {
				p.Until = at(entry.until)
			}
			all = append(all, p)
		}
		s.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b BanState) int {
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Denials, a.Denials),
			cmp.Compare(a.Rule, b.Rule), cmp.Compare(a.Key, b.Key))
	})
	return all
}

// Bans returns up to n keys that are banned or denied, the longest bans first. The rule "" means all
// rules. An n of 0 or less means all keys.
func (rs *RuleSet) Bans(rule string, n int) []BanState {
	all := rs.bans.list(rs.now(), rule, func(ns int64) time.Time {
		return rs.start.Add(time.Duration(ns)).Round(0)
	})
	if n > 0 && len(all) > n {
		all = slices.Clone(all[:n])
	}
	return all
}

// Unban ends a key's ban in this rule set and forgets its denials. It reports whether there were any. It returns no
// tokens; use jatah.Limiter.Reset for that.
func (rs *RuleSet) Unban(rule, key string) bool { return rs.bans.remove(rs.now(), rule, key) }
