package local

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bench/internal/measure"
)

// Takes runs the sub-benchmarks of a take. With -short, it stops at 10,000 keys.
func Takes(b *testing.B, peers ...Peer) {
	const million = 1_000_000
	each := func(name string, q Quota, keys int, run func(Peer, *testing.B, Quota, int)) {
		for _, p := range peers {
			wouldBlock, tooLarge := q == spent && p.blocks, testing.Short() && keys > 10_000
			if !wouldBlock && !tooLarge {
				b.Run(p.label()+"/"+name, func(b *testing.B) { run(p, b, q, keys) })
			}
		}
	}
	for _, keys := range []int{1, 10_000, 20_000, 40_000, 100_000, million} {
		each(fmt.Sprintf("keys=%d/result=allowed", keys), ample, keys, Peer.knownKeys)
	}
	each(deniedKey, spent, 1, Peer.knownKeys)
	each(newKeys, ample, million, Peer.newKeys)
}

func (p Peer) knownKeys(b *testing.B, q Quota, keys int) {
	take, stop := p.Open(b, q, keys)
	defer stop()
	takeEach(b, take, keys)
	drawn, want, done := draw(keys), q == ample, 0
	for start := time.Now(); done <= drawn.mask && time.Since(start) < time.Second; done++ {
		take(drawn.at(done)) // fills the processor's caches
	}
	for _, goroutines := range []int{1, 2} {
		b.Run(fmt.Sprint("goroutines=", goroutines), func(b *testing.B) {
			measure.Run(b, goroutines, func(i int) bool { return take(drawn.at(done+i)) == want })
			done += b.N // or each run would begin with the keys that the previous one has just used
		})
	}
}

// newKeys fills a whole limiter in each iteration, because the cost of a new key depends on how many there are.
// It reports the figures of one key, so that an operation is one take, as in the other benchmarks.
func (p Peer) newKeys(b *testing.B, q Quota, keys int) {
	var before, after runtime.MemStats
	b.ReportAllocs()
	runtime.ReadMemStats(&before)
	for b.Loop() {
		take, stop := p.Open(b, q, keys)
		takeEach(b, take, keys)
		b.StopTimer()
		stop()
		b.StartTimer()
	}
	runtime.ReadMemStats(&after)
	takes := float64(b.N * keys)
	b.ReportMetric(float64(b.Elapsed())/takes, "ns/op")
	b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/takes, "B/op")
	b.ReportMetric(float64(after.Mallocs-before.Mallocs)/takes, "allocs/op")
}

func takeEach(b *testing.B, take Take, keys int) {
	for i := range keys {
		if !take("user:" + strconv.Itoa(i)) {
			b.Fatalf("the first request of key %d was denied", i)
		}
	}
}

// draws is a repeating sequence of keys. It has no pointers, so it costs the garbage collector nothing.
type draws struct {
	text string
	ends []uint32 // of each key in text; the first is 0
	mask int      // the number of draws, less one
}

// draw makes a fixed sequence from the first n keys. The sequence has at least 2n entries.
func draw(n int) *draws {
	count := max(1<<bits.Len(uint(2*n-1)), 1<<14)
	r := rand.New(rand.NewPCG(1, 2))
	text := make([]byte, 0, count*(len("user:")+len(strconv.Itoa(n))))
	d := &draws{ends: make([]uint32, 1, count+1), mask: count - 1}
	for range count {
		text = strconv.AppendInt(append(text, "user:"...), int64(r.IntN(n)), 10)
		d.ends = append(d.ends, uint32(len(text)))
	}
	d.text = string(text)
	return d
}

// at is the i-th key of the sequence.
func (d *draws) at(i int) string {
	i &= d.mask
	return d.text[d.ends[i]:d.ends[i+1]]
}
