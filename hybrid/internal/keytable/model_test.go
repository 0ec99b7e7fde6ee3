package keytable

import (
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

type id struct{ table, key string }

// A model applies each operation to a table and to reference maps.
type model struct {
	*testing.T
	*rand.Rand
	table            *Table
	keys, tables     int
	keyLen           int // how often a key repeats its number, at most
	records          map[id]Record
	unsent, inFlight map[id]bool
	skipped          map[id]bool // the table may offer these too, and must after SendSkipped
}

func TestTableAgreesWithAMap(t *testing.T) {
	scale.SkipUnderRace(t)
	for seed := 0; seed < 24; seed += scale.Pick(5, 1) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			b := budget.New(int64(seed%2*100), int64(seed%3*20_000))
			w := model{T: t, Rand: rand.New(rand.NewPCG(uint64(seed), 0)), table: New(b, budget.Records),
				keys: 1 + seed*seed, records: map[id]Record{}, unsent: map[id]bool{}, inFlight: map[id]bool{},
				skipped: map[id]bool{}, tables: 3, keyLen: 7}
			if seed%4 == 3 { // on both sides of what a short header holds
				w.tables, w.keyLen = maxShortKind, maxShortKey/2
			}
			for range 5000 {
				w.step()
				if n := len(w.records); w.table.Len() != n || b.Keys() != int64(n) {
					t.Fatalf("%d records, %d in the budget, want %d", w.table.Len(), b.Keys(), n)
				}
			}
			if w.table.Sweep(math.MaxInt64, nil); b.Bytes() != 0 {
				t.Errorf("an empty table has %d bytes", b.Bytes())
			}
		})
	}
}

func (w *model) step() {
	n := w.IntN(w.keys)
	k := id{strconv.Itoa(w.IntN(w.tables)), strings.Repeat(strconv.Itoa(n), n%w.keyLen)}
	switch op := w.IntN(1000); {
	case op < 790:
		w.put(k, op < 250)
	case op < 800:
		w.table.SendSkipped()
		maps.Copy(w.unsent, w.skipped)
	case op < 880:
		w.table.Delete(k.table, k.key)
		w.drop(k)
	case op < 920:
		w.collect(w.IntN(100))
	case op < 960:
		w.table.Sent(op%2 == 0)
		if op%2 != 0 {
			maps.Copy(w.unsent, w.inFlight)
		}
		clear(w.inFlight)
	case op < 975:
		w.sweep(clock.Instant(w.Int64N(300)))
	case op < 980:
		w.track(op > 975)
	case op < 983:
		w.table.Drop(k.table)
		for other := range w.records {
			if other.table == k.table {
				w.drop(other)
			}
		}
	default:
		w.compareAll()
	}
}

func (w *model) drop(k id) {
	delete(w.records, k)
	delete(w.unsent, k)
	delete(w.inFlight, k)
	delete(w.skipped, k)
}

func (w *model) compare(r *Record) id {
	k := id{r.Table, strings.Clone(r.Key)}
	if !reflect.DeepEqual(*r, w.records[k]) {
		w.Fatalf("got %v, want %v", *r, w.records[k])
	}
	return k
}

func (w *model) put(k id, skip bool) {
	w.table.SkipChanges(skip)
	defer w.table.SkipChanges(false)
	var r Record
	_, known := w.records[k]
	if w.table.Get(k.table, k.key, &r) != known {
		w.Fatalf("Get(%v) = %v", k, !known)
	} else if known {
		w.compare(&r)
	}
	r = Record{k.table, k.key, strconv.Itoa(w.IntN(9) / 8 * w.IntN(w.keys)),
		clock.Instant(w.Int64()), clock.Instant(w.Int64N(1000)), []byte{}}
	for range w.IntN(1 << w.IntN(10)) {
		r.Data = append(r.Data, byte(w.Int()))
	}
	if force := w.IntN(20) == 0; w.table.Put(&r, force) {
		w.records[k] = r
		if w.table.tracking && skip {
			w.skipped[k] = true
		} else if w.table.tracking {
			w.unsent[k] = true
		}
	} else if known || force {
		w.Fatalf("no capacity for %v", k)
	}
}

func (w *model) track(on bool) {
	w.table.Track(on)
	clear(w.unsent)
	clear(w.inFlight)
	clear(w.skipped)
	for k := range w.records {
		if on {
			w.unsent[k] = true
		}
	}
}

func (w *model) collect(most int) {
	if len(w.unsent) > 0 && !w.table.Unsent() {
		w.Fatalf("the table does not know of %d unsent records", len(w.unsent))
	}
	w.table.Collect(func(r *Record) bool {
		k := w.compare(r)
		if !w.unsent[k] && !w.skipped[k] {
			w.Fatalf("%v is offered, but not unsent", k)
		}
		if most--; most >= 0 {
			delete(w.unsent, k)
			delete(w.skipped, k)
			w.inFlight[k] = true
		}
		return most >= 0
	})
	if left := len(w.unsent) > 0 || w.table.Unsent(); most >= 0 && left {
		w.Fatalf("not offered: %v", w.unsent)
	}
}

func (w *model) sweep(before clock.Instant) {
	_, evicted := w.table.Sweep(before, func(r *Record) clock.Instant { return 2 * w.records[w.compare(r)].Expires })
	for k, r := range w.records {
		if 2*r.Expires <= before {
			w.drop(k)
			evicted--
		} else if r.Expires <= before {
			r.Expires *= 2
			w.records[k] = r
		}
	}
	if evicted != 0 {
		w.Fatalf("%d evictions too many", evicted)
	}
}

func (w *model) compareAll() {
	want, seen, counts := map[string]int{}, map[string]int{}, map[string]int{}
	for k := range w.records {
		want[k.table]++
	}
	w.table.Each(func(r *Record) { seen[w.compare(r).table]++ })
	w.table.Count(counts)
	if !maps.Equal(seen, want) || !maps.Equal(counts, want) {
		w.Fatalf("Each saw %v, Counts %v, want %v", seen, counts, want)
	}
}
