package lib_test

import (
	"math"
	"sync"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestBytesEndAtTheBound(t *testing.T) {
	b := budget.New(0, 100)
	expect.Equal(t, "takes", []bool{b.Take(budget.Escrow, 95), b.Take(budget.Owned, 6), b.Take(budget.Owned, 5)},
		[]bool{true, false, true})
	b.Add(budget.Backups, 50)
	b.Add(budget.Escrow, -50)
	expect.Equal(t, "Bytes()", b.Bytes(), 100)
	expect.Equal(t, "parts", []int64{b.Part(budget.Escrow), b.Part(budget.Owned), b.Part(budget.Backups)},
		[]int64{45, 5, 50})
	if b.Take(budget.Escrow, 1) {
		t.Error("what was added beyond the bound does not count")
	}
}

func TestKeysEndAtTheBound(t *testing.T) {
	b := budget.New(2, 0)
	expect.Equal(t, "takes", []bool{b.TakeKey(budget.Records), b.TakeKey(budget.Owned), b.TakeKey(budget.Records)},
		[]bool{true, true, false})
	expect.Equal(t, "Tight()", b.Tight(), true)
	if b.AddKeys(budget.Backups, 5); !b.TakeKey(budget.Backups) || b.Keys() != 2 {
		t.Error("the keys of a backup count")
	}
	if b.AddKeys(budget.Records, -1); b.Tight() || !b.TakeKey(budget.Records) {
		t.Error("released capacity is not available")
	}
}

func TestTightComesBeforeFull(t *testing.T) {
	b := budget.New(0, 3200)
	if b.Add(budget.Records, 3100); b.Tight() {
		t.Error("a 32nd is left")
	}
	if b.Add(budget.Records, 1); !b.Tight() {
		t.Error("less than a 32nd is left")
	}
}

// Two callers never get the same capacity. Capacity that is released can be used again.
func TestBoundsHoldBesideOthers(t *testing.T) {
	b := budget.New(50, 1000)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			var keys, bytes int64
			for range 2000 {
				if b.TakeKey(budget.Records) {
					keys = max(keys, b.Keys())
					b.AddKeys(budget.Records, -1)
				}
				if b.Take(budget.Permits, 300) {
					bytes = max(bytes, b.Bytes())
					b.Add(budget.Permits, -300)
				}
			}
			expect.InRange(t, "most keys", keys, 0, 50)
			expect.InRange(t, "most bytes", bytes, 0, 1000)
		})
	}
	all.Wait()
	expect.Equal(t, "keys, bytes and bytes of permits", []int64{b.Keys(), b.Bytes(), b.Part(budget.Permits)},
		[]int64{0, 0, 0})
}

func TestABoundOfZeroIsNoBound(t *testing.T) {
	b := budget.New(0, 0)
	if !b.TakeKey(budget.Records) || !b.Take(budget.Records, math.MaxInt64) {
		t.Error("a reservation failed")
	}
	b.AddKeys(budget.Records, -1)
	b.Add(budget.Records, -5)
}

func TestPartsHaveNames(t *testing.T) {
	seen := map[string]bool{}
	for p := range budget.Part(budget.Parts) {
		seen[p.String()] = true
	}
	if len(seen) != budget.Parts || seen[""] {
		t.Errorf("%d parts are named %v", budget.Parts, seen)
	}
}

func TestTheDefaultBoundsOnlyKeys(t *testing.T) {
	for _, c := range []struct{ keys, bytes, wantKeys, wantBytes int64 }{
		{0, 0, 1_200_000, 448 << 20},
		{1000, 0, 1000, 448 << 20},
		{12_000_000, 0, 12_000_000, 4480 << 20},
		{0, 64 << 20, math.MaxInt64, 64 << 20},
	} {
		want := budget.Usage{Keys: c.wantKeys, Bytes: c.wantBytes}
		if got := budget.Configured(c.keys, c.bytes, 0).Bound(); got != want {
			t.Errorf("Configured(%d, %d) has the bound %v, want %v", c.keys, c.bytes, got, want)
		}
	}
	features := func(b *budget.Budget) [7]int64 {
		return [...]int64{b.ChosenBytes(), b.ForInline(), b.ForQuotas(), b.ForDenials(), b.ForPublished(),
			b.ForOverrides(), b.ForTop()}
	}
	if got, want := features(budget.Configured(0, 0, 710<<20)), features(budget.New(0, 0)); got != want {
		t.Errorf("the default gives other features %v, want %v, as without a bound", got, want)
	}
}

func TestTheDefaultFitsTheContainer(t *testing.T) {
	for _, c := range []struct{ keys, setting, container, want int64 }{ // MiB
		{0, 0, 16, 8}, {0, 0, 64, 21}, {0, 0, 128, 42}, {0, 0, 256, 85}, {0, 0, 512, 289},
		{0, 0, 710, 448}, {0, 0, math.MaxInt64 >> 20, 448},
		{0, 100, 128, 100}, {1000, 0, 128, 448}, {2_400_000, 0, 1024, 896}, // a setting wins
	} {
		b := budget.Configured(c.keys, c.setting<<20, c.container<<20)
		wantLowered := c.setting == 0 && c.want < 448
		if b.MaxBytes()>>20 != c.want || b.Lowered() != wantLowered {
			t.Errorf("%+v: the bound is %d MiB, and Lowered is %t", c, b.MaxBytes()>>20, b.Lowered())
		}
		if caches := b.ForInline() + b.ForQuotas() + b.ForDenials(); wantLowered && caches >= b.MaxBytes()/8*7 {
			t.Errorf("%+v: the caches may take %d MiB, which leaves no room for keys", c, caches>>20)
		}
	}
}
