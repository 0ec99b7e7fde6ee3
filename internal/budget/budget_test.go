package budget

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"
)

func TestBytesEndAtTheBound(t *testing.T) {
	b := New(0, 100)
	if !b.Take(Escrow, 95) || b.Take(Owned, 6) || !b.Take(Owned, 5) {
		t.Errorf("%d bytes are taken, want 95 and 5 but not 6", b.Bytes())
	}
	b.Add(Backups, 50)
	b.Add(Escrow, -50)
	if b.Bytes() != 100 || b.Part(Escrow) != 45 || b.Part(Owned) != 5 || b.Part(Backups) != 50 {
		t.Errorf("%d are used: %d, %d, %d", b.Bytes(), b.Part(Escrow), b.Part(Owned), b.Part(Backups))
	}
	if b.Take(Escrow, 1) {
		t.Error("what was added beyond the bound does not count")
	}
}

func TestKeysEndAtTheBound(t *testing.T) {
	b := New(2, 0)
	if !b.TakeKey(Records) || !b.TakeKey(Owned) || b.TakeKey(Records) || !b.Tight() {
		t.Fatalf("%d keys, want 2 and a full budget", b.Keys())
	}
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
	var most atomic.Int64
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 2000 {
				if b.TakeKey(Records) {
					if n := b.Keys(); n > 50 {
						most.Store(n)
					}
					b.AddKeys(Records, -1)
				}
				if b.Take(Permits, 300) {
					if n := b.Bytes(); n > 1000 {
						most.Store(n)
					}
					b.Add(Permits, -300)
				}
			}
		})
	}
	all.Wait()
	if most.Load() != 0 || b.Keys() != 0 || b.Bytes() != 0 || b.Part(Permits) != 0 {
		t.Errorf("at most %d; %d keys and %d bytes are left", most.Load(), b.Keys(), b.Bytes())
	}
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
