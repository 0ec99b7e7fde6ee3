package stats

import (
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/leaks"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

const start = clock.Instant(1000 * time.Hour)

func newHistory(b *budget.Budget) *History {
	h := new(History)
	h.init(b)
	return h
}

func deny(h *History, limit, key string, after time.Duration) {
	at := start.Add(after)
	h.Add(limit, &Denials{Limit: limit, Key: key, Count: 1, First: at, Last: at})
}

func countOf(h *History, key string) (n int64) {
	found, _ := h.Find(func(r *Denials) bool { return r.Key == key })
	for _, r := range found {
		n += r.Count
	}
	return n
}

func TestAFloodDisplacesOnlyItself(t *testing.T) {
	scale.SkipIfQuick(t)
	b := budget.New(0, 64<<20)
	h := newHistory(b)
	deny(h, "api", "two hours ago", 0)
	deny(h, "login", "other limit", 2*time.Hour)
	deny(h, "api", "twice", 2*time.Hour)
	deny(h, "api", "twice", 2*time.Hour)
	for i := range 100_000 {
		deny(h, "api", strconv.Itoa(i), 2*time.Hour+time.Duration(i))
		if i%1000 == 0 {
			deny(h, "api", "during", 2*time.Hour+time.Duration(i))
		}
		if b.Bytes() > b.ForDenials() {
			t.Fatalf("%d bytes, at most %d are allowed", b.Bytes(), b.ForDenials())
		}
	}
	for key, want := range map[string]int64{"two hours ago": 1, "other limit": 1, "twice": 2, "during": 100, "0": 0} {
		if got := countOf(h, key); got != want {
			t.Errorf("%q has %d denials, want %d", key, got, want)
		}
	}
	_, gaps := h.Find(func(*Denials) bool { return false })
	if len(gaps) == 0 {
		t.Error("no gap covers the evicted keys")
	}
	for _, gap := range gaps {
		expect.Equal(t, "limit of a gap", gap.Group, "api")
	}
}

// Whatever happens, a key whose last denial is after all gaps is known, and all bytes come back in the end.
func TestGapsTellTheTruth(t *testing.T) {
	b := budget.New(0, 4<<20)
	h := newHistory(b)
	random := rand.New(rand.NewPCG(1, 2))
	last := map[entryID]clock.Instant{}
	var now time.Duration
	for range 20_000 {
		now += time.Second
		id := entryID{limit: strconv.Itoa(random.IntN(20)), key: strconv.Itoa(random.IntN(1 + random.IntN(100)))}
		deny(h, id.limit, id.key, now)
		last[id] = start.Add(now)
	}
	found, gaps := h.Find(func(*Denials) bool { return true })
	for _, r := range found {
		id := entryID{limit: r.Limit, key: r.Key}
		if r.Last != last[id] {
			t.Errorf("%+v was last denied at %d", r, last[id])
		}
		delete(last, id)
	}
	if len(last) == 0 {
		t.Fatal("nothing was evicted")
	}
	for id, at := range last {
		told := false
		for _, gap := range gaps {
			concerns := gap.Group == "" || gap.Group == id.limit
			told = told || concerns && gap.Until >= at
		}
		if !told {
			t.Fatalf("%+v is evicted, and no gap says so", id)
		}
	}
	h.Expire(start.Add(now + Retention + time.Hour))
	expect.Equal(t, "bytes left", b.Bytes(), 0)
}

func TestAKeyStaysForADayAfterItsLastDenial(t *testing.T) {
	h := newHistory(budget.New(0, 0))
	deny(h, "api", "old", 0)
	deny(h, "api", "again", 0)
	deny(h, "api", "again", 0)
	deny(h, "api", "again", 90*time.Minute)
	h.Expire(start.Add(Retention + 90*time.Minute))
	if old, again := countOf(h, "old"), countOf(h, "again"); old != 0 || again != 3 {
		t.Errorf("%d and %d denials, want 0 and 3", old, again)
	}
}

func TestTheBudgetCoversTheHeap(t *testing.T) {
	scale.SkipIfQuick(t)
	scale.SkipIfShort(t)
	b := budget.New(0, 256<<20)
	before := leaks.LiveHeap()
	h := newHistory(b)
	for i := range 200_000 {
		deny(h, "api", "user-"+strconv.Itoa(i), 0)
	}
	if used := leaks.LiveHeap() - before; used > b.Bytes() {
		t.Errorf("the heap has grown by %d bytes, but only %d are counted", used, b.Bytes())
	}
	runtime.KeepAlive(h)
}

func BenchmarkHistoryAdd(b *testing.B) {
	for name, count := range map[string]int{"one key": 1, "flood": 1 << 18} {
		b.Run(name, func(b *testing.B) {
			keys := make([]string, count)
			for i := range keys {
				keys[i] = strconv.Itoa(i)
			}
			h := newHistory(budget.New(0, 128<<20))
			for i := 0; b.Loop(); i++ {
				deny(h, "api", keys[i%count], 0)
			}
		})
	}
}
