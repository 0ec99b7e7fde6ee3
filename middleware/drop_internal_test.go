package middleware

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestDropsAreExact(t *testing.T) {
	for _, d := range []Drop{{1, time.Second}, {3, time.Second}, {7, time.Minute}, {100, 37 * time.Nanosecond * 100},
		{1000, time.Hour}, {9, 10}} {
		s, now := newDrops(), time.Now()
		for i := 1; i <= 3*d.After; i++ {
			if got := s.denied("l", "k", &d, now); got != (i > d.After) {
				t.Fatalf("%+v: denial %d at once is dropped: %v", d, i, got)
			}
		}
		now = now.Add(d.Within)
		for i := 1; i <= d.After; i++ {
			if s.denied("l", "k", &d, now) {
				t.Fatalf("%+v: denial %d after %v is dropped", d, i, d.Within)
			}
		}
	}
}

// The table is too small for the keys. A key within its allowance is still never dropped, and the heaviest key is.
func TestDropsWithMoreKeysThanPlaces(t *testing.T) {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	s, now, d := newDrops(), time.Now(), Drop{After: 20, Within: time.Minute}
	keys := 20 * dropSets * dropWays
	denied := make([]int, keys)
	dropped := 0
	for i := range 150_000 {
		k := rng.IntN(keys)
		denied[k]++
		if s.denied("l", fmt.Sprint(k), &d, now) && denied[k] <= d.After {
			t.Fatalf("key %d is dropped after %d denials", k, denied[k])
		}
		if i%10 == 0 && s.denied("l", "flood", &d, now) {
			dropped++
		}
	}
	if dropped < 7_500 {
		t.Errorf("of a flood of 15000 denials %d were dropped", dropped)
	}
}

func BenchmarkDrops(b *testing.B) {
	s, now, d := newDrops(), time.Now(), Drop{After: 20, Within: time.Minute}
	b.ReportAllocs()
	for b.Loop() {
		s.denied("limit", "203.0.113.7", &d, now)
	}
}
