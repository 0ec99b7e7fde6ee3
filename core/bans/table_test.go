package bans

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

var scopeR, scopeA, scopeB = &Scope{Rule: "r"}, &Scope{Rule: "a"}, &Scope{Rule: "b"}

// deny records a denial, and returns the rest of the ban.
func deny(t *banTable, now clock.Instant, k banKey, p *Policy) time.Duration {
	remaining, _ := t.deny(now, k, Denial{}, p)
	return remaining
}

// model simulates a Ban one nanosecond at a time.
type model struct {
	after      int64
	base, most time.Duration
	decay      int64
	now        clock.Instant
	keys       map[string]*modelKey
}

type modelKey struct {
	level, denials int64
	bannedFor      time.Duration
	quietFor       int64
}

func (w *model) pass() {
	w.now++
	for _, k := range w.keys {
		if k.bannedFor > 0 {
			k.bannedFor--
			continue
		}
		if k.quietFor++; k.quietFor == w.decay {
			k.quietFor, k.denials, k.level = 0, 0, max(0, k.level-1)
		}
	}
}

func (w *model) length(level int64) time.Duration {
	l := w.base
	for range level {
		if l *= 2; l > w.most {
			return w.most
		}
	}
	return l
}

func (w *model) deny(key string) time.Duration {
	k := w.keys[key]
	if k == nil {
		k = &modelKey{}
		w.keys[key] = k
	}
	if k.bannedFor > 0 {
		return k.bannedFor
	}
	k.quietFor = 0
	if k.denials++; k.denials == w.after {
		k.denials, k.bannedFor = 0, w.length(k.level)
		if w.length(k.level) < w.most || k.level == 0 {
			k.level++
		}
	}
	return k.bannedFor
}

func TestBansMatchTheReferenceModel(t *testing.T) {
	for i := range uint64(scale.Times(40)) {
		seed := scale.FirstSeed() + i
		rng := rand.New(rand.NewPCG(seed, 0))
		after, base := 1+rng.IntN(4), 1+rng.IntN(5)
		most, decay := base+rng.IntN(40), 1+rng.IntN(60)
		p := NewPolicy(after, time.Duration(base), time.Duration(most), time.Duration(decay))
		w := &model{
			after: int64(after), base: time.Duration(base), most: time.Duration(most), decay: int64(decay),
			keys: map[string]*modelKey{},
		}
		all := newBanTable(maxBans)
		busy := rng.IntN(2) == 0
		for step := range 1000 {
			key := fmt.Sprint(rng.IntN(3))
			switch {
			case rng.IntN(50) == 0:
				busy = !busy
			case busy && rng.IntN(2) == 0:
				if got, want := deny(all, w.now, banKey{scopeR, key}, p), w.deny(key); got != want {
					t.Fatalf("seed %d at %d: a denial of %s leaves %d, the model says %d", seed, w.now, key, got, want)
				}
			case rng.IntN(200) == 0:
				k := w.keys[key]
				known := k != nil && (k.level > 0 || k.denials > 0 || k.bannedFor > 0)
				if got := all.remove(w.now, banKey{scopeR, key}); got != known {
					t.Fatalf("seed %d at %d: lifted %s: %v, the model says %v", seed, w.now, key, got, known)
				}
				delete(w.keys, key)
			}
			for k, x := range w.keys {
				if remaining, _ := all.remaining(w.now, banKey{scopeR, k}); remaining != x.bannedFor {
					t.Fatalf("seed %d at %d: the rest of %s is %d, the model says %d", seed, w.now, k, remaining, x.bannedFor)
				}
			}
			for range rng.IntN(3) {
				w.pass()
			}
			if step%10 != 0 {
				continue
			}
			listed := map[string]modelKey{}
			for _, x := range all.list(w.now, "", func(ns clock.Instant) time.Time { return ns.Time() }) {
				k := modelKey{level: int64(x.Level), denials: int64(x.Denials)}
				if !x.Until.IsZero() {
					k.bannedFor = clock.At(x.Until).Sub(w.now)
				}
				listed[x.Key] = k
			}
			want := map[string]modelKey{}
			for key, k := range w.keys {
				if k.level > 0 || k.denials > 0 || k.bannedFor > 0 {
					want[key] = modelKey{level: k.level, denials: k.denials, bannedFor: k.bannedFor}
				}
			}
			if !reflect.DeepEqual(listed, want) {
				t.Fatalf("seed %d at %d: listed are %v, the model has %v", seed, w.now, listed, want)
			}
			if int(all.entries.Load()) != len(listed) {
				t.Fatalf("seed %d at %d: %d are kept and %d listed", seed, w.now, all.entries.Load(), len(listed))
			}
		}
	}
}

// A flood of new keys must neither fill the memory nor evict banned keys.
func TestAFloodOfKeysForgetsNoneThatIsBanned(t *testing.T) {
	seed := scale.FirstSeed()
	rng := rand.New(rand.NewPCG(seed, 0))
	all := newBanTable(640) // 10 in each shard
	p := NewPolicy(5, time.Hour, time.Hour, time.Hour)
	banned := map[string]bool{}
	inShard := map[*banShard]int{}
	for i := 0; len(banned) < 200; i++ {
		key := fmt.Sprint("bad", i)
		if s, _ := all.shard(banKey{scopeR, key}); inShard[s] < 8 {
			inShard[s]++
			for range 5 {
				deny(all, clock.Instant(i), banKey{scopeR, key}, p)
			}
			banned[key] = true
		}
	}
	now := clock.Instant(time.Minute)
	for i := range 5000 {
		key := fmt.Sprint("flood", rng.IntN(2500))
		if deny(all, now.Add(time.Duration(i)), banKey{scopeR, key}, p) > 0 {
			banned[key] = true // came back often enough
		}
		if n := all.entries.Load(); n > 640 {
			t.Fatalf("seed %d: %d keys are kept", seed, n)
		}
	}
	for i := range 200 {
		key := fmt.Sprint("bad", i)
		if remaining, _ := all.remaining(now, banKey{scopeR, key}); banned[key] && remaining == 0 {
			t.Fatalf("seed %d: %s is not banned any more", seed, key)
		}
	}
	// Later all bans have expired, and new keys take their room.
	later := now.Add(150 * time.Minute)
	for i := range 2000 {
		deny(all, later, banKey{scopeR, fmt.Sprint("later", i)}, p)
	}
	for _, x := range all.list(later, "", func(ns clock.Instant) time.Time { return ns.Time() }) {
		if x.Level > 0 || !x.Until.IsZero() {
			t.Fatalf("seed %d: %+v should be over", seed, x)
		}
	}
}

// The reference reads every entry for each new key.
func TestAFullTableEvictsTheLeastImportantKey(t *testing.T) {
	scale.Seeds(t, 20, func(t *testing.T, seed uint64) {
		const capacity = 12
		rng := rand.New(rand.NewPCG(seed, 0))
		table, want := newBanTable(capacity*banShards), map[banKey]*banEntry{}
		var keys []banKey // of one shard
		for i := 0; len(keys) < 3*capacity; i++ {
			k := banKey{scopeR, fmt.Sprint(i)}
			if s, _ := table.shard(k); s == &table.shards[0] {
				keys = append(keys, k)
			}
		}
		// The times are large and random, so that no two entries tie.
		span := func(seconds int64) time.Duration { return time.Duration(1 + rng.Int64N(seconds*1e9)) }
		policies := []*Policy{NewPolicy(2, span(20), time.Minute, span(60)), NewPolicy(4, span(5), time.Minute, span(300))}
		var now clock.Instant
		for range 2000 {
			now = now.Add(span(2))
			k := keys[rng.IntN(1+rng.IntN(len(keys)))]
			if want[k] == nil {
				evictLinearly(want, capacity, now)
				want[k] = &banEntry{quietSince: now}
			}
			if rng.IntN(20) == 0 {
				b := &sharedBan{Left: span(30), Decay: span(60), Level: 1 + rng.Int32N(3)}
				table.adopt(now, k, b)
				want[k].adopt(now, b)
			} else {
				p := policies[rng.IntN(2)]
				table.deny(now, k, Denial{}, p)
				want[k].deny(now, Denial{}, p)
			}
			if k := keys[rng.IntN(len(keys))]; rng.IntN(20) == 0 {
				table.remove(now, k)
				delete(want, k)
			}
			for _, k := range keys {
				if got := table.get(k); got != *cmp.Or(want[k], &banEntry{}) {
					t.Fatalf("at %d, key %s has %+v, want %+v", now, k.key, got, want[k])
				}
			}
		}
	})
}

func evictLinearly(entries map[banKey]*banEntry, capacity int, now clock.Instant) {
	if len(entries) < capacity {
		return
	}
	var least banKey
	for k, entry := range entries {
		if entry.age(now); entry.expired(now) {
			delete(entries, k)
		} else if least.scope == nil || entry.rank(now).less(entries[least].rank(now)) {
			least = k
		}
	}
	if len(entries) == capacity {
		delete(entries, least)
	}
}

func TestWhichBanIsForgottenFirst(t *testing.T) {
	const now = 1000
	order := []banEntry{ // from the least to the most
		{quietSince: 1, denials: 1},
		{quietSince: 2, denials: 1},
		{quietSince: 1, denials: 2},
		{quietSince: 1, level: 1},
		{quietSince: 1, level: 1, denials: 1},
		{quietSince: 1, level: 2},
		{until: now + 1, quietSince: now + 1, level: 1},
		{until: now + 2, quietSince: now + 2, level: 1},
	}
	for i := range order {
		for j := range order {
			if got := order[i].rank(now).less(order[j].rank(now)); got != (i < j) {
				t.Errorf("%+v less than %+v: %v", order[i], order[j], got)
			}
		}
	}
}

func TestBansOfRulesAreKeptApart(t *testing.T) {
	p := NewPolicy(1, time.Second, time.Minute, time.Minute)
	all := newBanTable(maxBans)
	if deny(all, 0, banKey{scopeA, "k"}, p) == 0 {
		t.Error("no ban")
	}
	if remaining, _ := all.remaining(0, banKey{scopeB, "k"}); remaining != 0 {
		t.Error("a ban by one rule holds for another")
	}
	at := func(ns clock.Instant) time.Time { return ns.Time() }
	expect.Equal(t, "bans of a", len(all.list(0, "a", at)), 1)
	expect.Equal(t, "bans of b", len(all.list(0, "b", at)), 0)
	expect.Equal(t, "lifted by b", all.remove(0, banKey{scopeB, "k"}), false)
	expect.Equal(t, "lifted by a", all.remove(0, banKey{scopeA, "k"}), true)
	expect.Equal(t, "lifted twice", all.remove(0, banKey{scopeA, "k"}), false)
}

func TestLongKeysTakeTheCapacityOfSeveralBans(t *testing.T) {
	all, p := newBanTable(maxBans), NewPolicy(3, time.Second, time.Minute, time.Minute)
	for i := range maxBans / 2 {
		deny(all, 0, banKey{scopeR, fmt.Sprintf("%01024d", i)}, p)
	}
	if n := all.entries.Load(); n != maxBans*meanKeyBytes/1024 {
		t.Errorf("%d keys of 1 KiB are kept", n)
	}
}

func TestAReceivedLevelDoesNotOverflow(t *testing.T) {
	table, k, policy := newBanTable(maxBans), banKey{scopeR, "k"}, NewPolicy(1, 1, 8, time.Hour)
	table.adopt(0, k, &sharedBan{Left: 1, Decay: time.Hour, Level: math.MaxInt32})
	for _, now := range []clock.Instant{10, 20} {
		expect.Equal(t, "the next ban", deny(table, now, k, policy), 8)
	}
}
