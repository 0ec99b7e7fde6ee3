package topk

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// exact is the reference model: every key has a counter.
type exact map[string]int64

func (x exact) add(key string, n int64) { x[key] += n }

func (x exact) total() (n int64) {
	for _, c := range x {
		n += c
	}
	return n
}

// stream is a Zipf distribution of keys, with costs from 1 to most.
func stream(rng *rand.Rand, skew float64, keys, n, most int, f func(key string, n int64)) {
	z := rand.NewZipf(rng, skew, 1, uint64(keys-1))
	for range n {
		f(fmt.Sprint("k", z.Uint64()), 1+rng.Int64N(int64(most)))
	}
}

func seeded(t *testing.T) *rand.Rand {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 1))
}

// The bounds of every key contain its exact count, whether the sketch lists the key or not.
func TestSketchBounds(t *testing.T) {
	scale.SkipUnderRace(t)
	rng := seeded(t)
	for range 15 {
		k, keys := 1+rng.IntN(300), 1+rng.IntN(5000)
		s, model := NewSketch(k), exact{}
		stream(rng, 1.01+rng.Float64(), keys, 20_000, 1+rng.IntN(50), func(key string, n int64) {
			s.Add(key, n)
			model.add(key, n)
		})
		expect.InRange(t, "slots", len(s.slots), 1, k)
		expect.Equal(t, "size of the index", len(s.index), len(s.slots))
		expect.Equal(t, "size of the heap", len(s.heap), len(s.slots))
		var sum int64
		for pos, i := range s.heap {
			x := &s.slots[i]
			sum += x.count
			belowParent := pos > 0 && s.at(uint32(pos-1)/2) > x.count
			if linked := x.pos == uint32(pos) && s.index[x.key] == i; !linked || belowParent {
				t.Fatalf("k %d: slot %d is out of place", k, i)
			}
		}
		total := model.total()
		if sum > total || s.Floor() > total/int64(k) {
			t.Fatalf("k %d: the counts add up to %d of %d, the floor is %d", k, sum, total, s.Floor())
		}
		summary := s.summary()
		for key, n := range model {
			x := summary.Find(key)
			least, most := x.Count, x.Count+x.Error
			if n < least || n > most {
				t.Fatalf("k %d: %s counts %d, said to be from %d to %d", k, key, n, least, most)
			}
			if _, kept := s.index[key]; !kept && n > total/int64(k) {
				t.Fatalf("k %d: %s counts %d of %d and is not kept", k, key, n, total)
			}
		}
	}
}

// The bounds hold across steps, and after a merge with other nodes' counts.
func TestRecentBounds(t *testing.T) {
	scale.SkipUnderRace(t)
	rng := seeded(t)
	const nodes = 3
	for round := range scale.Pick(2, 5) {
		var all []Summary
		truth := exact{}
		now := clock.Instant(Window).Add(time.Duration(rng.Int64N(int64(Step))))
		span := now.Sub(clock.Instant(Step))
		for range nodes {
			r := NewRecent(0)
			tick := int64(0)
			note := func(model exact) func(string, int64) {
				return func(key string, n int64) {
					if tick++; tick%(Budget/2) == 0 {
						r.Tick(r.start) // no more than the budget in one
					}
					r.Note(key, n)
					model.add(key, n)
				}
			}
			stream(rng, 1.1, 3000, 6000, 10, note(exact{})) // this step leaves the window
			for at := Step; at <= Window; at += Step {
				r.Tick(clock.Instant(at))
				stream(rng, 1.1, 3000, 6000, 10, note(truth))
			}
			s := r.Summary(now)
			if s.Sample != 1 || s.Span != span {
				t.Fatalf("round %d: sample %d, span %v", round, s.Sample, s.Span)
			}
			if rng.IntN(2) == 0 {
				s.Truncate(1+rng.IntN(2*Keys), 1<<20)
			}
			all = append(all, s)
		}
		m := Merge(all)
		for key, n := range truth {
			x := m.Find(key)
			if n < x.Count || n > x.Count+x.Error {
				t.Fatalf("round %d: %s counts %d, said to be from %d to %d", round, key, n, x.Count, x.Count+x.Error)
			}
			if rate := float64(x.Count) / span.Seconds(); x.Rate < rate-1e-6 || x.Rate > rate+1e-6 {
				t.Fatalf("%s: rate %v of a count of %d", key, x.Rate, x.Count)
			}
		}
		for i, x := range m.Items {
			if i > 0 && m.Items[i-1].Count < x.Count {
				t.Fatal("the items are not in order")
			}
		}
	}
}

// Beyond the budget, small counts are right on average and large counts are exact.
func TestRecentSamples(t *testing.T) {
	scale.SkipUnderRace(t)
	rng := seeded(t)
	r, model := NewRecent(0), exact{}
	const ticks, each = 10, 50_000
	for i := range ticks {
		stream(rng, 1.5, 1000, each, 1, func(key string, n int64) {
			model.add(key, n)
			r.Note(key, n)
		})
		r.Tick(clock.Instant(int64(i+1) * int64(100*time.Millisecond)))
	}
	r.Note("large", 1_000_000)
	s := r.Summary(clock.Instant(int64(ticks) * int64(100*time.Millisecond)))
	expect.InRange(t, "Sample", s.Sample, each/Budget/2, 4*each/Budget*2)
	expect.Equal(t, "count of the large key", s.Find("large").Count, 1_000_000)
	for i := range 5 { // the largest keys
		key := fmt.Sprint("k", i)
		n, x := model[key], s.Find(key)
		if far := math.Abs(float64(n - x.Count)); far > 6*math.Sqrt(float64(n)*float64(s.Sample))+float64(x.Error) {
			t.Errorf("%s counts %d, said to be %d, and at most %d more", key, n, x.Count, x.Error)
		}
	}
	for range 40 { // After a quiet time, sampling ends.
		r.Tick(clock.Instant(int64(ticks) * int64(100*time.Millisecond)))
	}
	expect.Equal(t, "sampling interval at rest", r.every.Load(), 1)
}

// A burst keeps its whole count, and so its rank, for as long as it is within the span.
func TestRecentForgets(t *testing.T) {
	r := NewRecent(0)
	r.Tick(clock.Instant(55 * time.Second))
	r.Note("burst", 100)
	r.Tick(clock.Instant(95 * time.Second))
	r.Note("later", 70)
	for _, c := range []struct {
		at, span time.Duration
		first    string
		count    int64
	}{{97, 57, "burst", 100}, {109, 59, "burst", 100}, {110, 50, "later", 70}} {
		s := r.Summary(clock.Instant(c.at * time.Second))
		expect.Equal(t, "span", s.Span, c.span*time.Second)
		want := Item{Key: c.first, Count: c.count, Rate: float64(c.count) / float64(c.span)}
		expect.Equal(t, fmt.Sprintf("first key after %d s", c.at), s.Items[0], want)
	}
	if s := r.Summary(clock.Instant(time.Hour)); len(s.Items) != 0 {
		t.Errorf("%v is left after an hour", s.Items)
	}
	r.Note("b", 50)
	if x := r.Summary(clock.Instant(time.Hour)); x.Items[0].Rate != 1 {
		t.Errorf("50 in 50 s: %v a second", x.Items[0].Rate)
	}
	expect.Equal(t, "first summary", NewRecent(5).Summary(5), Summary{Span: time.Second, Sample: 1})
}

// Among 50,000 users with six requests a minute each, one makes 300. That is a quarter of what a sketch without
// a filter needs.
func TestTheHeaviestOfManyUsersIsFirst(t *testing.T) {
	scale.SkipUnderRace(t)
	rng := seeded(t)
	const users, requests, heavy = 50_000, 300_000, 300
	r, now := NewRecent(0), clock.Instant(0)
	for i := range requests {
		if i%500 == 0 {
			now = clock.Instant(int64(Window) / requests * int64(i))
			r.Tick(now)
		}
		if i%(requests/heavy) == 0 {
			r.Note("heavy", 1)
		}
		r.Note(strconv.Itoa(rng.IntN(users)), 1)
	}
	first := r.Summary(now).Items[0]
	expect.Equal(t, "first key", first.Key, "heavy")
	expect.InRange(t, "its count", first.Count, heavy/3, heavy)
}

// A million keys do not grow the sketch, and do not hide a heavy key.
func TestFloodOfKeys(t *testing.T) {
	r := NewRecent(0)
	now, n := clock.Instant(0), scale.Pick(200_000, 1_000_000)
	for i := range n {
		r.Note("key"+strconv.Itoa(i), 1)
		if i%50 == 0 {
			r.Note("attacker", 1)
		}
		if i%20_000 == 0 {
			now = now.Add(100 * time.Millisecond)
			r.Tick(now)
		}
	}
	s := r.Summary(now)
	expect.InRange(t, "listed keys", len(s.Items), 1, Keys)
	expect.InRange(t, "kept keys", len(r.current.index), 1, Keys)
	expect.InRange(t, "capacity", cap(r.current.slots), 1, 2*Keys)
	expect.Equal(t, "first key", s.Items[0].Key, "attacker")
	expect.InRange(t, "its count", s.Items[0].Count, int64(n/100), int64(n/33))
	expect.InRange(t, "size of the slots", Keys*(unsafe.Sizeof(slot{})+4), 0, 20<<10)
}

func TestCountsSaturate(t *testing.T) {
	s := NewSketch(2)
	for range 3 {
		s.Add("a", math.MaxInt64)
		s.Add("b", math.MaxInt64)
		s.Add("c", math.MaxInt64)
	}
	expect.Equal(t, "Floor()", s.Floor(), math.MaxInt64)
	r := NewRecent(0)
	for range 3 {
		r.Note("a", math.MaxInt64)
		r.Note("", 0)
		r.Note("", -5)
	}
	m := Merge([]Summary{r.Summary(0), r.Summary(clock.Instant(Step) + 1), r.Summary(clock.Instant(Step) + 2)})
	expect.Equal(t, "items", len(m.Items), 1)
	expect.Equal(t, "Count", m.Items[0].Count, math.MaxInt64)
	expect.InRange(t, "Error", m.Items[0].Error, 0, math.MaxInt64)
}

func TestCut(t *testing.T) {
	items := []Item{{Key: "a", Count: 9}, {Key: "bb", Count: 5, Error: 3}, {Key: "c", Count: 4}}
	for _, c := range []struct{ keys, bytes, kept, floor int }{{1, 1000, 1, 8}, {3, 90, 2, 4}, {5, 1000, 3, 1}} {
		s := Summary{Floor: 1, Items: items}
		s.Truncate(c.keys, c.bytes)
		expect.Equal(t, fmt.Sprintf("%+v", c), s, Summary{Floor: int64(c.floor), Items: items[:c.kept]})
	}
}

// BenchmarkNote measures a kept key, keys that replace each other, and sampling.
func BenchmarkNote(b *testing.B) {
	keys := make([]string, 1<<16)
	for i := range keys {
		keys[i] = fmt.Sprintf("user:%08d", i)
	}
	for _, c := range []struct {
		name string
		keys int
		tick bool
	}{{"kept", 128, true}, {"flood", 1 << 16, true}, {"sampled", 1 << 16, false}} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			r := NewRecent(0)
			i := 0
			for b.Loop() {
				if i++; c.tick && i%(Budget/2) == 0 {
					r.Tick(1)
				}
				r.Note(keys[i%c.keys], 1)
			}
		})
	}
}
