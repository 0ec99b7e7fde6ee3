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
				Put(&x, hash, &hash)
			} else {
				delete(want, hash)
				Delete(&x, hash)
			}
			for _, h := range []uint64{hash, 2 * rng.Uint64N(500)} {
				if Get(&x, h) != want[h] || Empty(&x) != (len(want) == 0) {
					t.Fatalf("Get(%d) = %p and Empty() = %v, want %p and %d values", h, Get(&x, h), Empty(&x), want[h], len(want))
				}
			}
		}
		seen := map[uint64]bool{}
		for v := range All(&x) {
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
		Put(&x, 2*i, new(2*i))
	}
	deleted := 0
	for v := range All(&x) {
		Delete(&x, *v)
		deleted++
	}
	if deleted != 1000 || !Empty(&x) {
		t.Errorf("%d values were deleted", deleted)
	}
}

func TestReadersFindTheirValuesWhileTheTableChanges(t *testing.T) {
	var x Index[uint64]
	var done atomic.Bool
	var wg sync.WaitGroup
	Put(&x, 0, new(uint64))
	wg.Go(func() {
		for i := uint64(0); !done.Load(); i = (i + 2) % 1000 {
			v := Get(&x, i)
			if wrong := v != nil && *v != i; wrong || Get(&x, 0) == nil {
				t.Errorf("a value is lost, or %d has a wrong one", i)
				return
			}
		}
	})
	for range 50 {
		for i := uint64(2); i < 1000; i += 2 {
			Put(&x, i, new(i))
		}
		for i := uint64(2); i < 1000; i += 2 {
			Delete(&x, i)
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
				added := Add(&x, hash, &hash)
				mu.Lock()
				if got := Get(&x, hash); added && got != &hash {
					t.Errorf("Get(%d) = %p after Add, want %p", hash, got, &hash)
				}
				Delete(&x, hash)
				MakeRoom(&x)
				mu.Unlock()
			}
		})
	}
	if wg.Wait(); Len(&x) != 0 {
		t.Errorf("Len() = %d, want 0", Len(&x))
	}
}

// A large table takes long to rebuild, so that many calls of Add meet a rebuild that has passed their slot.
func TestAnAddThatARebuildMissesFails(t *testing.T) {
	var x Index[uint64]
	const resident, adds = 20_000, 20_000
	for hash := range uint64(resident) {
		Put(&x, hash+1, new(uint64))
	}
	var rebuilds atomic.Int64
	var done atomic.Bool
	var rebuilder sync.WaitGroup
	rebuilder.Go(func() {
		for ; !done.Load(); rebuilds.Add(1) {
			rebuild(&x, true)
		}
	})
	var added []uint64
	for hash := uint64(resident + 1); hash <= resident+adds; hash++ {
		if Add(&x, hash, new(uint64)) {
			added = append(added, hash)
		}
		for seen := rebuilds.Load(); hash%500 == 0 && rebuilds.Load() == seen; { // spreads the calls over 40 rebuilds
			runtime.Gosched()
		}
	}
	done.Store(true)
	rebuilder.Wait()
	for _, hash := range added {
		if Get(&x, hash) == nil {
			t.Fatalf("Add(%d) has succeeded, but the value is gone", hash)
		}
	}
}
