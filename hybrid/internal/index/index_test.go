package index

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

func TestAnIndexAgreesWithAMap(t *testing.T) {
	var x Index[uint64]
	want, rng := map[uint64]*uint64{}, rand.New(rand.NewPCG(1, 1))
	for _, putsInTen := range []int{9, 5, 0, 7, 1, 0} { // it grows, shrinks and gets empty
		for range 10000 {
			hash := 2 * rng.Uint64N(500)
			if rng.IntN(10) < putsInTen {
				want[hash] = &hash
				x.Put(hash, &hash)
			} else {
				delete(want, hash)
				x.Delete(hash)
			}
			for _, h := range []uint64{hash, 2 * rng.Uint64N(500)} {
				if x.Get(h) != want[h] || x.Empty() != (len(want) == 0) {
					t.Fatalf("Get(%d) = %p and Empty() = %v, want %p and %d values", h, x.Get(h), x.Empty(), want[h], len(want))
				}
			}
		}
		seen := map[uint64]bool{}
		for v := range x.All {
			if seen[*v] || want[*v] != v {
				t.Fatalf("All yields %d twice or wrongly", *v)
			}
			seen[*v] = true
		}
		if len(seen) != len(want) {
			t.Fatalf("All yields %d values, want %d", len(seen), len(want))
		}
	}
}

func TestALoopMayDeleteItsValues(t *testing.T) {
	var x Index[uint64]
	for i := range uint64(1000) {
		x.Put(2*i, new(2*i))
	}
	deleted := 0
	for v := range x.All {
		x.Delete(*v)
		deleted++
	}
	if deleted != 1000 || !x.Empty() {
		t.Errorf("%d values were deleted", deleted)
	}
}

func TestReadersFindTheirValuesWhileTheTableChanges(t *testing.T) {
	var x Index[uint64]
	var done atomic.Bool
	var wg sync.WaitGroup
	x.Put(0, new(uint64))
	wg.Go(func() {
		for i := uint64(0); !done.Load(); i = (i + 2) % 1000 {
			v := x.Get(i)
			if wrong := v != nil && *v != i; wrong || x.Get(0) == nil {
				t.Errorf("a value is lost, or %d has a wrong one", i)
				return
			}
		}
	})
	for range 50 {
		for i := uint64(2); i < 1000; i += 2 {
			x.Put(i, new(i))
		}
		for i := uint64(2); i < 1000; i += 2 {
			x.Delete(i)
		}
	}
	done.Store(true)
	wg.Wait()
}

func TestAddedValuesSurviveAConcurrentRebuild(t *testing.T) {
	var x Index[uint64]
	var mu sync.Mutex
	var wg sync.WaitGroup
	const adders = 8
	for first := range uint64(adders) {
		wg.Go(func() {
			for i := range uint64(20_000) {
				hash := i%50*adders + first
				added := x.Add(hash, &hash)
				mu.Lock()
				if got := x.Get(hash); added && got != &hash {
					t.Errorf("Get(%d) = %p after Add, want %p", hash, got, &hash)
				}
				x.Delete(hash)
				x.MakeRoom()
				mu.Unlock()
			}
		})
	}
	if wg.Wait(); x.Len() != 0 {
		t.Errorf("Len() = %d, want 0", x.Len())
	}
}

// A large table takes long to rebuild, so that many calls of Add meet a rebuild that has passed their slot.
func TestAnAddThatARebuildMissesFails(t *testing.T) {
	var x Index[uint64]
	const resident, adds = 20_000, 20_000
	for hash := range uint64(resident) {
		x.Put(hash+1, new(uint64))
	}
	var rebuilds atomic.Int64
	var done atomic.Bool
	var rebuilder sync.WaitGroup
	rebuilder.Go(func() {
		for ; !done.Load(); rebuilds.Add(1) {
			x.untyped.rebuild(true)
		}
	})
	var added []uint64
	for hash := uint64(resident + 1); hash <= resident+adds; hash++ {
		if x.Add(hash, new(uint64)) {
			added = append(added, hash)
		}
		for seen := rebuilds.Load(); hash%500 == 0 && rebuilds.Load() == seen; { // spreads the calls over 40 rebuilds
			runtime.Gosched()
		}
	}
	done.Store(true)
	rebuilder.Wait()
	for _, hash := range added {
		if x.Get(hash) == nil {
			t.Fatalf("Add(%d) has succeeded, but the value is gone", hash)
		}
	}
}
