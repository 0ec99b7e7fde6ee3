package clustertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// takeAll asks for several keys of the bubble's limit at one host, and tells the checker.
func (h *host) takeAll(reqs []jatah.Request) (r jatah.Result) {
	b, l := h.b, h.life.Load()
	if l == nil || h.paused.Load() {
		return r
	}
	begin := b.now()
	r = l.node.TakeAll(context.Background(), reqs)
	took := b.now() - begin
	if h.life.Load() != l || errors.Is(r.Err, jatah.ErrClosed) {
		return r
	}
	unavailable := !r.OK && errors.Is(r.Err, jatah.ErrUnavailable) && b.limit.Fallback == jatah.FallbackWait
	if !unavailable && (r.Err != nil || r.OK != (len(r.Violated) == 0)) || r.OK != (r.RetryAfter == 0) {
		b.problem("%s: impossible result %+v", h.name, r)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.offered++
	b.slowest = max(b.slowest, took)
	if r.OK {
		for i, q := range reqs {
			b.admit(l, q.Key, q.Cost, r.Decisions[i].Source, b.now()-begin)
		}
	}
	return r
}

// contend makes every host ask at once for random sets of keys, n times each from several goroutines.
func (b *bubble) contend(n int, every time.Duration) {
	var all sync.WaitGroup
	for i, h := range b.hosts {
		for j := range 4 {
			rng := rand.New(rand.NewPCG(b.seed, uint64(2000+10*i+j)))
			all.Go(func() {
				for range n {
					var reqs []jatah.Request
					for _, k := range rng.Perm(len(b.keys))[:2+rng.IntN(2)] {
						reqs = append(reqs, jatah.Request{Limiter: h.life.Load().lim, Key: b.keys[k], Cost: 1 + rng.Int64N(3)})
					}
					h.takeAll(reqs)
					time.Sleep(time.Duration(rng.ExpFloat64() * float64(every)))
				}
			})
		}
	}
	all.Wait()
}

// left returns a key's tokens at its owner, plus all escrow.
func (b *bubble) left(key string) int64 {
	b.t.Helper()
	st, err := b.up()[0].life.Load().lim.Peek(b.t.Context(), key)
	if err != nil {
		b.t.Fatalf("seed %d: %v", b.seed, err)
	}
	return st.Remaining
}

// Three nodes run many take-alls on overlapping keys with different owners. Each key is charged exactly for the
// allowed requests, and its remaining tokens can be taken.
func TestTakeAllsThatContendAreChargedWholeOrNotAtAll(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		for i := range scale.Pick[uint64](1, 4) {
			seed := scale.FirstSeed() + i
			inBubble(t, seed, slow(300, mode, jatah.FallbackShare), 6, func(b *bubble) {
				b.start(3)
				owners := map[*host]bool{}
				for _, k := range b.keys {
					owners[b.owner(k)] = true
				}
				b.contend(60, 5*time.Millisecond)
				time.Sleep(9 * time.Second) // idle escrow has gone back
				for _, k := range b.keys {
					used := b.admitted(k)
					if got := b.left(k); got != 300-used || used > 300 {
						t.Errorf("seed %d: %s has %d left of 300, %d were admitted", seed, k, got, used)
					}
					time.Sleep(time.Second) // a cost of 0 may have fetched a token of escrow, which goes back meanwhile
					if got := b.left(k); got > 0 {
						time.Sleep(time.Second)
						if d := b.hosts[i%3].take(k, got); !d.OK {
							t.Errorf("seed %d: %d of %s cannot be had: %+v", seed, got, k, d)
						}
					}
				}
				if len(owners) < 2 {
					t.Errorf("seed %d: one node owns every key", seed)
				}
			})
		}
	})
}

// All tenants share one parent limit, at every node and with any owners.
func TestTenantsShareTheirParent(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		inBubble(t, scale.FirstSeed(), slow(40, mode, jatah.FallbackShare), 1, func(b *bubble) { // of each tenant
			b.start(3)
			total, child := slow(100, mode, jatah.FallbackShare), b.limit
			total.Name, child.Parent = "total", "total"
			for _, h := range b.hosts {
				if _, err := testnode.Define(h.node(), child); !errors.Is(err, jatah.ErrLimit) {
					t.Errorf("the parent is unknown: %v", err)
				}
				if _, err := testnode.Define(h.node(), total); err != nil {
					t.Fatal(err)
				}
				if _, err := testnode.Define(h.node(), child); err != nil {
					t.Fatal(err)
				}
				total.Parent = "api"
				if _, err := testnode.Define(h.node(), total); !errors.Is(err, jatah.ErrLimit) {
					t.Errorf("a circle: %v", err)
				}
				total.Parent = ""
				if l, _ := h.node().Lookup("api"); l.Limit().Parent != "total" {
					t.Errorf("%+v", l.Limit())
				}
			}
			var mu sync.Mutex
			var passed int64
			used := map[string]int64{}
			var all sync.WaitGroup
			for i := range 6 {
				all.Go(func() {
					tenant := fmt.Sprint("tenant-", i%4)
					for range 40 {
						if b.hosts[i%3].life.Load().lim.Take(context.Background(), tenant, 1).OK {
							mu.Lock()
							passed++
							used[tenant]++
							mu.Unlock()
						}
						time.Sleep(10 * time.Millisecond)
					}
				})
			}
			all.Wait()
			time.Sleep(9 * time.Second)
			l, _ := b.hosts[0].node().Lookup("total")
			st, err := l.Peek(b.t.Context(), "total")
			if err != nil || st.Remaining != 100-passed || passed < 80 || passed > 100 {
				t.Errorf("%d passed of 100, %+v, %v", passed, st, err)
			}
			for tenant, n := range used {
				if got := b.left(tenant); got != 40-n || n > 40 {
					t.Errorf("%s has %d left of 40, %d passed", tenant, got, n)
				}
			}
			// A denial by the parent costs the tenant nothing, and reports the parent's wait.
			rest := 100 - passed
			if d := b.hosts[1].life.Load().lim.Take(b.t.Context(), "tenant-new", rest+1); d.OK || d.Remaining != rest ||
				d.RetryAfter <= 0 {
				t.Errorf("%+v", d)
			}
			ds := b.hosts[1].node().Batch(b.t.Context(),
				[]jatah.Request{{Limiter: b.hosts[1].life.Load().lim, Key: "tenant-new", Cost: rest + 1},
					{Limiter: b.hosts[1].life.Load().lim, Key: "tenant-new", Cost: rest}})
			if ds[0].OK || !ds[1].OK {
				t.Errorf("%+v", ds)
			}
			if r := b.hosts[2].node().TakeAll(b.t.Context(),
				[]jatah.Request{{Limiter: limiterAt(b.hosts[2].node(), "api"), Key: "tenant-new", Cost: 40}}); r.OK ||
				!slices.Contains(r.Violated, "total") {
				t.Errorf("%+v", r)
			}
			time.Sleep(time.Second)
			if got := b.left("tenant-new"); got != 40-rest {
				t.Errorf("the new tenant has %d left, want %d", got, 40-rest)
			}
		})
	})
}

func TestTakeAllTellsBadInput(t *testing.T) {
	n := testnode.Start(t, jatah.Config{}, jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 5})
	api := limiterAt(n, "api")
	good := jatah.Request{Limiter: api, Key: "u", Cost: 1}
	for want, bad := range map[error]jatah.Request{
		jatah.ErrInvalid:       {Key: "u", Cost: 1},
		hybrid.ErrKeyEmpty:     {Limiter: api, Cost: 1},
		hybrid.ErrKeyTooLong:   {Limiter: api, Key: string(make([]byte, jatah.MaxKey+1)), Cost: 1},
		hybrid.ErrNegativeCost: {Limiter: api, Key: "u", Cost: -1},
	} {
		r := n.TakeAll(t.Context(), []jatah.Request{good, bad})
		if r.OK || !errors.Is(r.Err, want) || !errors.Is(r.Decisions[1].Err, want) || r.Decisions[0].Err != nil {
			t.Errorf("%v: %+v", want, r)
		}
	}
	if d := n.Batch(t.Context(), []jatah.Request{{Limiter: api, Key: "u"}})[0]; d.Remaining != 5 {
		t.Errorf("%+v", d)
	}
	if err := (jatah.Limit{Name: "a", Rate: jatah.PerDay(1), Parent: "a"}).Validate(); !errors.Is(err, jatah.ErrLimit) {
		t.Errorf("its own parent: %v", err)
	}
}
