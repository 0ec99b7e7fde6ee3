package grant

import (
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/roundtrip"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const start, tick = clock.Instant(time.Hour), 100 * time.Millisecond

// hotKey is a cache with one entry, and the statistics of that entry.
type hotKey struct {
	*Entry
	cache                   *Cache
	allowed, tokens, denied int64
}

func newHotKey(t *testing.T) *hotKey {
	meter, err := bucket.Parse("10/s")
	if err != nil {
		t.Fatal(err)
	}
	k := &hotKey{cache: newCache(0)}
	k.Entry = k.cache.Add(&Table{Count: func(_ *owner.Policy, _ string, allowed, tokens, denied, _ int64) {
		k.allowed, k.tokens, k.denied = k.allowed+allowed, k.tokens+tokens, k.denied+denied
	}}, "k", start)
	k.Missed(new(owner.NewPolicy("api", quota.ID{}, meter)), 1, start)
	return k
}

// grant answers a delta with the owner's counter.
func (k *hotKey) grant(granted int64, sent, now clock.Instant) {
	r := owner.Request{Policy: k.Policy(), Grant: k.Delta(true, sent)}
	k.Apply(k.Policy(), &r, &owner.Reply{Status: owner.OK, Granted: granted}, sent, now)
}

// Takes, grants, recalls and ticks race. Each token is spent or returned once, and each decision is counted once.
func TestConcurrentUseOfAGrant(t *testing.T) {
	k := newHotKey(t)
	var granted, allowed, tokens, uncounted, denied atomic.Int64
	var wg sync.WaitGroup
	for g := range int64(4) {
		wg.Go(func() {
			for i := range 20_000 {
				if _, ok := k.Spend(1+g, start); ok {
					allowed.Add(1)
					tokens.Add(1 + g)
				} else {
					k.CountDenied()
					denied.Add(1)
					k.grant(granted.Add(100), start, start)
				}
				switch i % 64 {
				case 0:
					k.Return(owner.Recall{ID: k.id, Granted: granted.Load()})
				case 20:
					k.cache.Tick(start, (*Entry).DeltaDone)
					runtime.Gosched()
				case 40:
					if _, ok := k.SpendUncounted(1, start); ok {
						uncounted.Add(1)
					}
				}
			}
		})
	}
	wg.Wait()
	c, spent := k.Delta(false, start), tokens.Load()+uncounted.Load()
	expect.InRange(t, "spent tokens", spent, 1, granted.Load())
	expect.Equal(t, "reported tokens", c.Used, spent)
	expect.Equal(t, "spent, returned and left tokens", spent+c.Returned+k.Left(), granted.Load())
	expect.Equal(t, "counted takes", k.allowed, allowed.Load())
	expect.Equal(t, "counted tokens", k.tokens, tokens.Load())
	expect.Equal(t, "counted denials", k.denied, denied.Load())
}

func TestWhatIsLeftOfAGrantOfTen(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*hotKey)
		left  int64
	}{
		"the same answer again":      {func(k *hotKey) { k.grant(10, start, start) }, 10},
		"an older answer":            {func(k *hotKey) { k.grant(4, start, start) }, 10},
		"an answer after the TTL":    {func(k *hotKey) { k.grant(20, start, start.Add(5*tick)) }, 0},
		"a tick within the TTL":      {func(k *hotKey) { k.tick(start.Add(4 * tick)) }, 10},
		"the last tick before it":    {func(k *hotKey) { k.tick(start.Add(4*tick + 1)) }, 0},
		"a negative cost":            {func(k *hotKey) { k.Spend(-1, start) }, 10},
		"other policy":               {func(k *hotKey) { k.Missed(new(owner.Policy), 1, start) }, 0},
		"a recall of a former entry": {func(k *hotKey) { k.Return(owner.Recall{ID: k.id + 1}) }, 10},
		"a late answer after a fresh one": {func(k *hotKey) {
			k.grant(10, start.Add(5*tick), start.Add(5*tick))
			k.grant(20, start, start.Add(5*tick))
		}, 0},
		"a recall that overtakes its grant": {func(k *hotKey) {
			k.Return(owner.Recall{ID: k.id, Granted: 20})
			k.grant(20, start, start)
		}, 0},
	} {
		k := newHotKey(t)
		k.grant(10, start, start)
		if c.event(k); k.Left() != c.left || k.Unconfirmed() != 0 {
			t.Errorf("%s: %d are left and %d count as spent, want %d and 0", name, k.Left(), k.Unconfirmed(), c.left)
		}
	}
}

// A node that is denied twice backs off. In a short window, a whole tick would waste too many tokens.
func TestTheBackoffInAFloodFitsTheRule(t *testing.T) {
	for _, c := range []struct {
		algorithm string
		per, want time.Duration
	}{
		{"token_bucket", time.Second, tick},
		{"token_bucket", 200 * time.Millisecond, 50 * time.Millisecond},
		{"sliding_window", time.Second, time.Second / 32},
		{"sliding_window", time.Minute, tick},
	} {
		meter, err := bucket.Compile(bucket.Spec{Algorithm: c.algorithm, Rates: []bucket.Rate{bucket.Per(60, c.per)}})
		if err != nil {
			t.Fatal(err)
		}
		k, denied := newHotKey(t), &owner.Reply{Status: owner.Denied, RetryAfter: time.Millisecond}
		k.Missed(new(owner.NewPolicy("api", quota.ID{}, meter)), 1, start)
		first := k.CacheDenial(k.Policy(), 1, 0, denied, OneTick, start, start)
		second := k.CacheDenial(k.Policy(), 1, 0, denied, OneTick, start, start)
		if first != denied.RetryAfter || second != c.want {
			t.Errorf("%+v: the waits are %v and %v", c, first, second)
		}
	}
}

// A botnet gets ever new keys denied. Those that came first keep their entries, and a busy key still gets one.
func TestDenialsFillAtMostHalfOfTheCache(t *testing.T) {
	policy := newHotKey(t).Policy()
	cache, table := newCache(100), &Table{}
	for i := range 300 {
		e := cache.Add(table, strconv.Itoa(i), start)
		if e == nil {
			t.Fatalf("the cache is full after %d denied keys", i)
		}
		e.Missed(policy, 1, start)
		e.CacheDenial(policy, 1, 0, &owner.Reply{Status: owner.Denied, RetryAfter: time.Hour}, Growing, start, start)
		if i%10 == 9 {
			cache.Tick(start, (*Entry).DeltaDone)
		}
	}
	cache.Tick(start.Add(4*time.Second), (*Entry).DeltaDone)
	expect.Equal(t, "entries", len(cache.Entries()), 50)
	expect.Equal(t, "the first key has an entry", table.Find("0") != nil, true)
	cache.Tick(start.Add(10*time.Second), (*Entry).DeltaDone)
	expect.Equal(t, "entries after the attack", len(cache.Entries()), 0)
}

func TestKeysThatShareASlotBothBecomeHot(t *testing.T) {
	b, hot := NewCache(Config{}), map[uint64]bool{}
	for i := range time.Duration(40) {
		hash := uint64(1+int64(i%2)) << 40
		hot[hash] = hot[hash] || b.Touch(hash, start.Add(i), 2)
	}
	if !hot[1<<40] || !hot[2<<40] {
		t.Errorf("the hot keys are %v", hot)
	}
}

func newCache(maxKeys int64) *Cache {
	return NewCache(Config{Tick: tick, TTL: 5 * tick, Budget: budget.New(maxKeys, 0), Farthest: new(roundtrip.Farthest)})
}
