package keytable

import (
	"fmt"
	"math"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/leaks"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

const keyLen = len("user:00000000")

// user returns a record that expires at i.
func user(i int) *Record {
	return &Record{Table: "api", Key: fmt.Sprintf("user:%08d", i), Meter: "5/h", Expires: clock.Instant(i),
		Data: make([]byte, 10)}
}

func fill(t *Table, n int) *Table {
	for i := range n {
		t.Put(user(i), false)
	}
	return t
}

func TestRecordsAreSmallAndCounted(t *testing.T) {
	scale.SkipIfQuick(t)
	b, before := budget.New(0, 0), leaks.LiveHeap()
	var tables []*Table
	for n := 4000; n < 40_000; n += n / 3 {
		tables = append(tables, fill(New(b, budget.Records), n))
	}
	grown := leaks.LiveHeap() - before
	runtime.KeepAlive(tables)
	if each := int(grown/b.Keys()) - keyLen; each > 39 || b.Bytes() < grown*95/100 {
		t.Errorf("%d bytes beside a key; the heap grew by %d, and %d are counted", each, grown, b.Bytes())
	}
}

func TestAFloodEndsAtTheBoundAndItsMemoryGoesBack(t *testing.T) {
	const bound = 200_000
	b := budget.New(0, bound)
	table := fill(New(b, budget.Records), 5000)
	if b.Bytes() > bound || !b.Tight() {
		t.Fatalf("%d of %d bytes are used", b.Bytes(), bound)
	}
	table.Sweep(clock.Instant(table.Len()/10), nil)
	if !table.Put(user(5000), false) {
		t.Error("the memory of evicted keys is not used again")
	}
	if table.Sweep(4999, nil); table.Len() != 1 || b.Bytes() > 500 {
		t.Errorf("%d records take %d bytes", table.Len(), b.Bytes())
	}
	if looked, _ := table.Sweep(4999, nil); looked != 0 {
		t.Error("a sweep looks at records though none is due")
	}
	table.Drop("api")
	if table.Sweep(0, nil); b.Bytes() != 0 {
		t.Errorf("%d bytes are left of a dropped table", b.Bytes())
	}
}

// The spare capacity of a nearly full node must not take the reserve of the fallback.
func TestAFrugalTableGrowsInSmallSteps(t *testing.T) {
	b := budget.New(0, 600_000)
	table := fill(New(b, budget.Records), 9000)
	for i := 9000; i < 11_000; i++ {
		if table.Put(user(i), true); !b.Frugal() || table.capacity-table.used > table.used/tight+minBlock {
			t.Fatalf("%d bytes for entries of %d, and %d in the budget", table.capacity, table.used, b.Bytes())
		}
	}
}

func TestCountAsMovesBytesAndKeys(t *testing.T) {
	b := budget.New(1, 0)
	table := fill(New(b, budget.Backups), 10)
	if table.CountAs(budget.Owned); b.Keys() != 10 || b.Part(budget.Owned) != b.Bytes() {
		t.Errorf("%d keys count, and %d of %d bytes", b.Keys(), b.Part(budget.Owned), b.Bytes())
	}
}

func TestLargeRecords(t *testing.T) {
	table, r := New(budget.New(0, 0), budget.Records), Record{Key: strings.Repeat("k", MaxKey)}
	for _, size := range []int{3 << 20, 3<<20 + 1, 2 << 20, 1} {
		var got Record
		r.Data = slices.Repeat([]byte{7}, size)
		if stored := table.Put(&r, false) && table.Get("", r.Key, &got); !stored || !slices.Equal(got.Data, r.Data) {
			t.Errorf("got %d bytes (stored: %v), want the %d that were put", len(got.Data), stored, size)
		}
	}
	if r.Key += "k"; table.Put(&r, true) {
		t.Error("a key above MaxKey is stored")
	}
}

// Empty blocks stand in for the 2 GiB of records that it would take to get there.
func TestATableWithoutPlacesKeepsItsKeys(t *testing.T) {
	table := fill(New(budget.New(0, 0), budget.Records), 10)
	table.blocks = append(table.blocks, make([][]byte, maxBlocks/2-1-len(table.blocks))...)
	expect.Equal(t, "a new key in the last block is stored", table.Put(user(10), false), true)
	expect.Equal(t, "a new key after that is stored", table.Put(user(11), false), false)
	expect.Equal(t, "a forced key is stored", table.Put(user(12), true), true)
	grown := user(0)
	grown.Data = make([]byte, 2*maxBlock)
	expect.Equal(t, "a record that has to move is stored", table.Put(grown, false), true)
	for _, want := range []*Record{grown, user(9), user(10), user(12)} {
		var got Record
		if table.Get(want.Table, want.Key, &got); !reflect.DeepEqual(&got, want) {
			t.Errorf("%s is lost", want.Key)
		}
	}
}

func TestRecordsAtTheBoundsOfAShortHeader(t *testing.T) {
	table := New(budget.New(0, 0), budget.Records)
	var all []Record
	for kind := range maxShortKind + 3 {
		for _, keyLen := range []int{0, maxShortKey, maxShortKey + 1} {
			size := maxShortData - kind // with their slack, some fit and some do not
			all = append(all, Record{fmt.Sprint(kind), strings.Repeat("k", keyLen), "5/h", math.MinInt64, math.MaxInt64,
				slices.Repeat([]byte{0xff}, size)})
			table.Put(&all[len(all)-1], false)
		}
	}
	for _, when := range []string{"at first", "after a compaction"} {
		for _, want := range all[3:] {
			var got Record
			if table.Get(want.Table, want.Key, &got); !reflect.DeepEqual(got, want) {
				t.Fatalf("%s: got %v, want %v", when, got, want)
			}
		}
		table.Drop(all[0].Table) // so that each kind gets another number
		table.compact()
	}
}

// Garbage is resident memory too, until the collector runs.
func TestGrowthSeldomCopiesRecords(t *testing.T) {
	table, r := New(budget.New(0, 0), budget.Records), user(0)
	r.Data = make([]byte, 1000)
	keys := make([]string, 2000)
	for i := range keys {
		keys[i] = user(i).Key
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, r.Key = range keys {
		table.Put(r, false)
	}
	runtime.ReadMemStats(&after)
	expect.InRange(t, "allocated bytes", int64(after.TotalAlloc-before.TotalAlloc), table.Bytes()/2, table.Bytes()*5/2)
}

// Records of very different sizes leave gaps at the ends of blocks, which no compaction can close.
func TestASweepLeavesATableWithoutHolesAlone(t *testing.T) {
	table := New(budget.New(0, 0), budget.Records)
	for i := range 200 {
		r := user(i)
		r.Data = make([]byte, i%2*maxBlock)
		table.Put(r, false)
	}
	before := table.arenas
	table.Sweep(-1, nil)
	expect.Equal(t, "compactions", table.arenas, before)
	expect.InRange(t, "bytes", table.Bytes(), int64(table.liveBytes), 2*int64(table.liveBytes))
}

func TestChangesLeaveOldestFirst(t *testing.T) {
	table := New(budget.New(0, 0), budget.Records)
	table.Track(true)
	for _, i := range []int{3, 1, 3, 2} {
		table.Put(user(i), false)
	}
	var order []clock.Instant
	take := func(r *Record) bool {
		order = append(order, r.Expires)
		return len(order) != 2
	}
	table.Collect(take)
	table.Sent(false)
	table.Collect(take)
	if want := []clock.Instant{3, 1, 3, 1, 2}; !slices.Equal(order, want) {
		t.Errorf("offered %v, want %v", order, want)
	}
}

func TestAChangeAllocatesNothing(t *testing.T) {
	table, key := fill(New(budget.New(0, 0), budget.Records), 10), user(3).Key
	table.Track(true)
	if n := testing.AllocsPerRun(100, func() {
		var r Record
		var scratch [16]byte
		table.Get("api", key, &r)
		r.Data = append(scratch[:0], r.Data...)
		table.Put(&r, false)
		table.Collect(func(*Record) bool { return true })
		table.Sent(true)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestARuleForEachKeyCostsOnlyItsBytes(t *testing.T) {
	const meterLen = 40
	table := New(budget.New(0, 0), budget.Records)
	for i := range 20_000 {
		r := user(i)
		r.Meter = fmt.Sprintf("%0*d", meterLen, i)
		table.Put(r, false)
	}
	expect.InRange(t, "steps to find a rule", len(table.kinds.all), 0, 20)
	expect.InRange(t, "bytes of a record", table.Bytes()/20_000, 0, int64(2*(keyLen+meterLen+10)))
}

// definition is the name of a limit that a request has brought along.
func definition(i int) string { return fmt.Sprintf("%0100d/h", i) }

func TestALimitForEachKeyIsCounted(t *testing.T) {
	scale.SkipIfSmall(t)
	b, before := budget.New(0, 0), leaks.LiveHeap()
	table := New(b, budget.Records)
	for i := range 20_000 {
		r := user(i)
		r.Table, r.Meter = definition(i), definition(i)
		table.Put(r, false)
	}
	if grown := leaks.LiveHeap() - before; table.Bytes() < grown*8/10 {
		t.Errorf("the heap grew by %d bytes, and %d are counted", grown, b.Bytes())
	}
	runtime.KeepAlive(table)
}

func TestRemovedLimitsUseLittleMemory(t *testing.T) {
	scale.SkipIfQuick(t)
	table := fill(New(budget.New(0, 0), budget.Records), 20_000)
	before, r := table.Bytes(), user(0)
	for i := range 5000 {
		r.Table = definition(i)
		table.Put(r, false)
		table.Delete(r.Table, r.Key)
		if table.Bytes() > before*3/2 {
			t.Fatalf("%d limits without keys have made %d bytes of %d", i, table.Bytes(), before)
		}
	}
}

func TestTheLongestKeyKeepsItsRuleAmongManyRules(t *testing.T) {
	table, r := New(budget.New(0, 0), budget.Records), user(0)
	for i := range 2 * maxMeters {
		r.Key, r.Meter = fmt.Sprintf("%0*d", MaxKey, i), fmt.Sprint("rule ", i)
		table.Put(r, false)
		if got := new(Record); !table.Get(r.Table, r.Key, got) || got.Meter != r.Meter {
			t.Fatalf("%s is lost", r.Meter)
		}
	}
}
