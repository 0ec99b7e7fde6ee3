package budget

import (
	"math"
	"sync"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestBytesEndAtTheBound(t *testing.T) {
	b := New(0, 100)
	expect.Equal(t, "takes", []bool{b.Take(Escrow, 95), b.Take(Owned, 6), b.Take(Owned, 5)}, []bool{true, false, true})
	b.Add(Backups, 50)
	b.Add(Escrow, -50)
	expect.Equal(t, "Bytes()", b.Bytes(), 100)
	expect.Equal(t, "parts", []int64{b.Part(Escrow), b.Part(Owned), b.Part(Backups)}, []int64{45, 5, 50})
	if b.Take(Escrow, 1) {
		t.Error("what was added beyond the bound does not count")
	}
}

func TestKeysEndAtTheBound(t *testing.T) {
	b := New(2, 0)
	expect.Equal(t, "takes", []bool{b.TakeKey(Records), b.TakeKey(Owned), b.TakeKey(Records)}, []bool{true, true, false})
	expect.Equal(t, "Tight()", b.Tight(), true)
	if b.AddKeys(Backups, 5); !b.TakeKey(Backups) || b.Keys() != 2 {
		t.Error("the keys of a backup count")
	}
	if b.AddKeys(Records, -1); b.Tight() || !b.TakeKey(Records) {
		t.Error("released capacity is not available")
	}
}

func TestTightComesBeforeFull(t *testing.T) {
	b := New(0, 3200)
	if b.Add(Records, 3100); b.Tight() {
		t.Error("a 32nd is left")
	}
	if b.Add(Records, 1); !b.Tight() {
		t.Error("less than a 32nd is left")
	}
}

// Two callers never get the same capacity. Capacity that is released can be used again.
func TestBoundsHoldBesideOthers(t *testing.T) {
	b := New(50, 1000)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			var keys, bytes int64
			for range 2000 {
				if b.TakeKey(Records) {
					keys = max(keys, b.Keys())
					b.AddKeys(Records, -1)
				}
				if b.Take(Permits, 300) {
					bytes = max(bytes, b.Bytes())
					b.Add(Permits, -300)
				}
			}
			expect.InRange(t, "most keys", keys, 0, 50)
			expect.InRange(t, "most bytes", bytes, 0, 1000)
		})
	}
	all.Wait()
	expect.Equal(t, "keys, bytes and bytes of permits", []int64{b.Keys(), b.Bytes(), b.Part(Permits)}, []int64{0, 0, 0})
}

func TestNoBudgetHasNoBounds(t *testing.T) {
	var b *Budget
	if !b.TakeKey(Records) || !b.Take(Records, math.MaxInt64) {
		t.Error("a reservation failed")
	}
	b.AddKeys(Records, -1)
	b.Add(Records, -5)
}

func TestPartsHaveNames(t *testing.T) {
	seen := map[string]bool{}
	for p := range Part(Parts) {
		seen[p.String()] = true
	}
	if len(seen) != Parts || seen[""] {
		t.Errorf("%d parts are named %v", Parts, seen)
	}
}
