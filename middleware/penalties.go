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

// Penalty is the state of a key that was refused or is paused. See [Pause].
type Penalty struct {
	Rule, Key string
	Until     time.Time // the end of the pause; zero: it is not paused now
	Level     int       // how many steps longer than the first its next pause will be
	Refusals  int       // since its last pause
}

// DefaultPenalties is the default of Config.MaxPenalties.
const DefaultPenalties = 16384

const penaltyShards = 64 // a power of two

// meanPenaltyKey is the room for each key, in bytes. A shard holds fewer keys if they are longer on average.
const meanPenaltyKey = 128

// penalties are the keys that were refused, in bounded memory.
type penalties struct {
	seed    maphash.Seed
	most    int          // capacity of each shard
	entries atomic.Int64 // total entries; while it is 0, no request takes a lock
	shards  [penaltyShards]penaltyShard
}

type penaltyShard struct {
	mu    sync.Mutex
	keys  map[penaltyKey]*penalty
	bytes int      // of the keys
	_     [40]byte // so that neighbours do not share a cache line
}

type penaltyKey struct{ rule, key string }

func newPenalties(most int) *penalties {
	if most <= 0 {
		most = DefaultPenalties
	}
	t := &penalties{seed: maphash.MakeSeed(), most: max(1, most/penaltyShards)}
	for i := range t.shards {
		t.shards[i].keys = make(map[penaltyKey]*penalty)
	}
	return t
}

// shard uses a secret hash, so a client cannot flood one shard to evict its own keys.
func (t *penalties) shard(k penaltyKey) *penaltyShard {
	return &t.shards[maphash.Comparable(t.seed, k)%penaltyShards]
}

// rest returns the rest of the key's pause, and the time until the limit would admit the last refused request.
func (t *penalties) rest(now int64, rule, key string) (rest, opens int64) {
	if t.entries.Load() == 0 {
		return 0, 0
	}
	k := penaltyKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	pen := s.keys[k]
	if pen == nil {
		return 0, 0
	}
	return max(0, pen.until-now), max(0, pen.opens-now)
}

// refuse records a refusal by the limit. It returns the rest of the key's pause, or 0.
func (t *penalties) refuse(now int64, rule, key string, wait int64, p *pause) int64 {
	k := penaltyKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	pen := s.keys[k]
	if pen == nil {
		for t.full(s, key) {
			t.makeRoom(s, key, now)
		}
		pen = &penalty{settings: p, quiet: now}
		k.key = strings.Clone(key) // it may be part of a large header
		s.keys[k] = pen
		s.bytes += len(key)
		t.entries.Add(1)
	}
	pen.opens = saturatingAdd(now, wait)
	pen.settings = p // a reload may have changed the settings
	return pen.refuse(now)
}

// full says that a shard has no room for a new key. An empty shard has room for any key.
func (t *penalties) full(s *penaltyShard, key string) bool {
	tooLong := len(s.keys) > 0 && s.bytes+len(key) > t.most*meanPenaltyKey
	return tooLong || len(s.keys) >= t.most
}

// makeRoom deletes expired entries, or else the least important one.
func (t *penalties) makeRoom(s *penaltyShard, key string, now int64) {
	var least penaltyKey
	var worst *penalty
	for k, pen := range s.keys {
		pen.age(now)
		if pen.over(now) {
			t.drop(s, k)
		} else if worst == nil || pen.less(worst, now) {
			least, worst = k, pen
		}
	}
	if t.full(s, key) {
		t.drop(s, least)
	}
}

func (t *penalties) drop(s *penaltyShard, k penaltyKey) {
	delete(s.keys, k)
	s.bytes -= len(k.key)
	t.entries.Add(-1)
}

// lift forgets a key, and says whether there was anything to forget.
func (t *penalties) lift(now int64, rule, key string) bool {
	k := penaltyKey{rule, key}
	s := t.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	pen := s.keys[k]
	if pen == nil {
		return false
	}
	pen.age(now)
	t.drop(s, k)
	return !pen.over(now)
}

// list returns the penalties of a rule, the longest pauses first. "" means all rules.
func (t *penalties) list(now int64, rule string, at func(int64) time.Time) (all []Penalty) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for k, pen := range s.keys {
			pen.age(now)
			if pen.over(now) {
				t.drop(s, k)
				continue
			}
			if rule != "" && rule != k.rule {
				continue
			}
			p := Penalty{Rule: k.rule, Key: k.key, Level: int(pen.level), Refusals: int(pen.refusals)}
			if pen.until > now {
				p.Until = at(pen.until)
			}
			all = append(all, p)
		}
		s.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b Penalty) int {
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Refusals, a.Refusals),
			cmp.Compare(a.Rule, b.Rule), cmp.Compare(a.Key, b.Key))
	})
	return all
}

// Penalties returns up to n keys that e has paused or refused, the longest pauses first. The rule "" means all
// rules. An n of 0 or less means all keys.
func (e *Edge) Penalties(rule string, n int) []Penalty {
	all := e.penalties.list(e.since(), rule, func(ns int64) time.Time {
		return e.start.Add(time.Duration(ns)).Round(0)
	})
	if n > 0 && len(all) > n {
		all = slices.Clone(all[:n])
	}
	return all
}

// Lift ends a key's pause at e and forgets its refusals. It reports whether there were any. It returns no
// tokens; use jatah.Limiter.Reset for that.
func (e *Edge) Lift(rule, key string) bool { return e.penalties.lift(e.since(), rule, key) }
