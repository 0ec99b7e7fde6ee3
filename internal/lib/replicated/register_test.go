package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// content returns a register's entries in a comparable form.
func content(r *Register) string {
	var b strings.Builder
	for _, name := range r.Names() {
		v, _ := r.Get(name)
		fmt.Fprintf(&b, "%s=%s ", name, v)
	}
	return strings.TrimSpace(b.String())
}

// write prepares and commits one write.
func (r *Register) write(w Write) error {
	c, err := r.Prepare(w)
	if err == nil {
		r.Commit(c)
	}
	return err
}

func (r *Register) put(name string, value []byte) error {
	return r.write(Write{Name: name, Value: value})
}

// delete removes a name, and reports whether it had a value.
func (r *Register) delete(name string) bool {
	return r.record(name).live() && r.write(Write{Name: name, Remove: true}) == nil
}

func put(t *testing.T, r *Register, name, value string) {
	t.Helper()
	if err := r.put(name, []byte(value)); err != nil {
		t.Fatal(err)
	}
}

func records(r *Register) []*record { return r.find(pageQuery{Shards: allShards()}) }

func allShards() (list []int) {
	for i := range shards {
		list = append(list, i)
	}
	return list
}

func TestRegisterAlone(t *testing.T) {
	r := New(nil)
	put(t, r, "a", "1")
	put(t, r, "b", "2")
	put(t, r, "a", "3")
	expect.Equal(t, "content", content(r), "a=3 b=2")
	expect.Equal(t, "deletions", []bool{r.delete("a"), r.delete("a"), r.delete("none")}, []bool{true, false, false})
	if _, ok := r.Get("a"); ok || content(r) != "b=2" {
		t.Errorf("content = %q (a is found: %v), want only b=2", content(r), ok)
	}
	put(t, r, "a", "4")
	expect.Equal(t, "content after another write", content(r), "a=4 b=2")
	expect.Equal(t, "tombstones", len(r.regular.tombstones), 0)
	expect.Equal(t, "bytes", r.regular.bytes, 2)
}

func TestRegisterBounds(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	r := New(nil)
	if err := r.put("", nil); err == nil {
		t.Error("a name that is empty was taken")
	}
	if err := r.put(strings.Repeat("n", maxName+1), nil); err == nil {
		t.Error("a name that is too long was taken")
	}
	expect.Equal(t, "a value that is too large", r.put("big", make([]byte, MaxValue+1)), ErrFull)
	for i := range maxNames {
		put(t, r, fmt.Sprint(i), "v")
	}
	expect.Equal(t, "one name too many", r.put("more", nil), ErrFull)
	put(t, r, "7", "a name that is there can change")
	if !r.delete("8") {
		t.Fatal("not removed")
	}
	put(t, r, "more", "no longer full")
	for i := range maxNames {
		r.delete(fmt.Sprint(i))
		put(t, r, fmt.Sprint("x", i%100), fmt.Sprint(i))
		r.delete(fmt.Sprint("x", i%100))
	}
	if len(r.regular.tombstones) > maxTombstones || len(r.regular.records) > maxNames+maxTombstones {
		t.Errorf("%d removals are remembered in %d records", len(r.regular.tombstones), len(r.regular.records))
	}
	for i := 0; r.regular.bytes+MaxValue <= maxValues; i++ {
		put(t, r, fmt.Sprint("big", i), strings.Repeat("v", MaxValue))
	}
	expect.Equal(t, "too many bytes in all", r.put("last", make([]byte, MaxValue)), ErrFull)
	// Records from other nodes are bounded too. The fullest register fits into one message.
	var ws []record
	for i := range 4 * maxNames {
		w := record{Name: fmt.Sprintf("%0*d", maxName, i), Version: uint64(i) + 1<<40, Origin: 1 << 63, Deleted: i%3 == 0}
		if !w.Deleted {
			w.Value = make([]byte, maxValues/maxNames)
		}
		ws = append(ws, w)
	}
	r = New(nil)
	expect.Equal(t, "error of Restore", r.Restore(wire.Marshal(ws)), ErrFull)
	expect.Equal(t, "records", len(r.regular.records), 2*maxNames+maxTombstones)
	expect.InRange(t, "encoded size", len(r.Encode()), 0, 16<<20)
	if !r.delete(ws[1].Name) {
		t.Error("nothing can be removed from a register that is too full")
	}
}

// Writes give the same result in any order, in any grouping, and when they arrive twice.
func TestRegisterOrderOfArrival(t *testing.T) {
	t.Parallel()
	seed := scale.FirstSeed()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range scale.Pick(8, 200) {
		writers := make([]*Register, 3)
		for i := range writers {
			writers[i] = New(nil)
		}
		var all []*record
		for i := range 40 {
			w := writers[rng.IntN(len(writers))]
			name := fmt.Sprint(rng.IntN(5))
			if rng.IntN(4) == 0 {
				w.delete(name)
			} else {
				put(t, w, name, fmt.Sprint(i))
			}
			all = append(all, records(w)...)
			if len(all) > 0 && rng.IntN(3) == 0 {
				writers[rng.IntN(len(writers))].Restore(encodeRecords(all[rng.IntN(len(all)):]))
			}
		}
		var first *Register
		for range 3 {
			r := New(nil)
			rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			for rest := all; len(rest) > 0; {
				n := 1 + rng.IntN(len(rest))
				r.Restore(encodeRecords(rest[:n]))
				r.Restore(encodeRecords(rest[:rng.IntN(n)]))
				rest = rest[n:]
			}
			if first == nil {
				first = r
			}
			if content(r) != content(first) || r.digest() != first.digest() {
				t.Fatalf("seed %d: %s and %s", seed, content(r), content(first))
			}
		}
	}
}

// The newest tombstones are kept, also on disk, and all nodes evict the same ones.
func TestTombstonesAreRetained(t *testing.T) {
	a, b := New(nil), New(nil)
	put(t, a, "first", "1")
	put(t, a, "second", "2")
	old := a.Encode()
	a.delete("first")
	a.delete("second")
	early := a.Encode()
	for i := range maxTombstones - 1 {
		put(t, a, fmt.Sprint(i), "v")
		a.delete(fmt.Sprint(i))
	}
	restore(t, b, a.Encode(), early)
	wantSame(t, a, b)
	restore(t, b, old)
	expect.Equal(t, "content after an old file", content(b), "first=1")
}

func TestPullBringsOnlyTheShardThatDiffers(t *testing.T) {
	ahead, behind := New(nil), New(nil)
	for i := range 5 * shards {
		put(t, ahead, fmt.Sprint(BulkPrefix, i), "v")
	}
	restore(t, behind, ahead.Encode())
	put(t, ahead, "#7", "w")
	digest := behind.digest()
	sums := ahead.diffGroups(digest[:])
	got := ahead.find(pageQuery{Shards: behind.diffShards(sums)})
	expect.InRange(t, "sums", len(sums), 1, perGroup)
	expect.InRange(t, "records", len(got), 1, 20)
	expect.Equal(t, "the changed record is found", slices.Contains(got, ahead.record("#7")), true)
}

func TestRegisterOnDisk(t *testing.T) {
	a := New(nil)
	for i := range 50 {
		put(t, a, fmt.Sprint(i), strings.Repeat("v", i))
		if i%3 == 0 {
			a.delete(fmt.Sprint(i))
		}
	}
	b := New(func([]string) { t.Error("changed is for others") })
	restore(t, b, a.Encode())
	wantSame(t, a, b)
	expect.Equal(t, "clock", b.clock, a.clock)
	badRecord := wire.Marshal([]record{{Name: "good", Version: 9, Value: []byte("v")}, {Name: "bad"}})
	for _, bad := range [][]byte{nil, {0x93}, []byte("text"), bytes.Repeat([]byte{0xff}, 100), badRecord} {
		if b.Restore(bad) == nil {
			t.Errorf("Restore(%q) = nil, want an error", bad)
		}
		wantSame(t, a, b)
	}
}

// No message causes a panic or exceeds the bounds. A malformed message changes nothing.
func FuzzRegisterMessages(f *testing.F) {
	r := New(nil)
	_ = r.put("a", []byte("1"))
	_ = r.put("b", nil)
	r.delete("b")
	f.Add(r.Encode())
	digest := r.digest()
	f.Add(wire.Marshal(digest[:]))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0x92, 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add(append([]byte{0x81, 0xa1, 'x'}, bytes.Repeat([]byte{0x91}, 1<<20)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := New(nil)
		put(t, r, "own", "v")
		if err := r.Apply(b); errors.Is(err, wire.ErrMalformed) && content(r) != "own=v" {
			t.Errorf("%v, and yet it changed to %s", err, content(r))
		}
		_, _ = r.ServeSums(b)
		_, _ = r.ServePage(b)
		for _, w := range records(r) {
			if !w.valid() {
				t.Errorf("%+v was taken", w)
			}
		}
		expect.InRange(t, "clock", r.clock, 0, maxClock)
	})
}

// neighbor is a Remote without a network.
type neighbor struct {
	*Register
	pages int
}

func (n *neighbor) Sums(_ context.Context, request []byte) ([]byte, error) {
	return n.ServeSums(request)
}

func (n *neighbor) Page(_ context.Context, request []byte) ([]byte, error) {
	n.pages++
	return n.ServePage(request)
}

func TestPullFetchesEachPageOnce(t *testing.T) {
	changed := 0
	ahead, behind := &neighbor{Register: New(nil)}, New(func(names []string) { changed += len(names) })
	for i := range 40 {
		put(t, ahead.Register, fmt.Sprint(i), strings.Repeat("v", MaxValue))
	}
	diff, err := behind.Compare(t.Context(), ahead)
	expect.Equal(t, "error of Compare", err, nil)
	for range 2 { // as two concurrent pulls do
		expect.Equal(t, "error of Fetch", behind.Fetch(t.Context(), diff), nil)
	}
	wantSame(t, ahead.Register, behind)
	expect.Equal(t, "pages and changed names", []int{ahead.pages, changed}, []int{3, 40})
}

// wantSame checks that all registers equal the first one.
func wantSame(t *testing.T, rs ...*Register) {
	t.Helper()
	for _, r := range rs[1:] {
		expect.Equal(t, "content", content(r), content(rs[0]))
		expect.Equal(t, "digest", r.digest(), rs[0].digest())
	}
}

// A member sends the highest possible version. The other members can still write all names, including that one.
func TestMaxVersionDoesNotBlockWrites(t *testing.T) {
	a, b := New(nil), New(nil)
	forged := record{Name: "forged", Version: maxClock, Origin: 1 << 63, Value: []byte("x")}
	for _, r := range []*Register{a, b} {
		restore(t, r, wire.Marshal([]record{forged}))
	}
	for i := range 20 {
		put(t, a, "forged", fmt.Sprint("a", i))
		put(t, b, "forged", fmt.Sprint("b", i)) // at the same time
		put(t, a, "other", fmt.Sprint(i))
		if !b.delete("forged") {
			t.Error("it cannot be removed")
		}
		put(t, b, "forged", fmt.Sprint("c", i))
		for range 2 {
			a.Restore(encodeRecords(records(b)))
			b.Restore(encodeRecords(records(a)))
		}
		wantSame(t, a, b)
		if v, ok := a.Get("other"); !ok || string(v) != fmt.Sprint(i) {
			t.Errorf("other is %q", v)
		}
	}
}
