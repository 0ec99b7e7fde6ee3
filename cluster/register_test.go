package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/wire"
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
	r := NewRegister(nil)
	put(t, r, "a", "1")
	put(t, r, "b", "2")
	put(t, r, "a", "3")
	if got := content(r); got != "a=3 b=2" {
		t.Errorf("%s", got)
	}
	if !r.delete("a") || r.delete("a") || r.delete("none") {
		t.Error("only a name with a value can be deleted")
	}
	if _, ok := r.Get("a"); ok || content(r) != "b=2" {
		t.Errorf("%s", content(r))
	}
	put(t, r, "a", "4")
	if got := content(r); got != "a=4 b=2" || len(r.plain.tombstones) != 0 || r.plain.bytes != 2 {
		t.Errorf("%s, %d removals, %d bytes", got, len(r.plain.tombstones), r.plain.bytes)
	}
}

func TestRegisterBounds(t *testing.T) {
	scale.SkipUnderRace(t)
	r := NewRegister(nil)
	if err := r.put("", nil); err == nil {
		t.Error("a name that is empty was taken")
	}
	if err := r.put(strings.Repeat("n", maxName+1), nil); err == nil {
		t.Error("a name that is too long was taken")
	}
	if err := r.put("big", make([]byte, MaxValue+1)); !errors.Is(err, ErrFull) {
		t.Errorf("a value that is too large: %v", err)
	}
	for i := range MaxNames {
		put(t, r, fmt.Sprint(i), "v")
	}
	if err := r.put("more", nil); !errors.Is(err, ErrFull) {
		t.Errorf("one name too many: %v", err)
	}
	put(t, r, "7", "a name that is there can change")
	if !r.delete("8") {
		t.Fatal("not removed")
	}
	put(t, r, "more", "no longer full")
	for i := range MaxNames {
		r.delete(fmt.Sprint(i))
		put(t, r, fmt.Sprint("x", i%100), fmt.Sprint(i))
		r.delete(fmt.Sprint("x", i%100))
	}
	if len(r.plain.tombstones) > maxTombstones || len(r.plain.records) > MaxNames+maxTombstones {
		t.Errorf("%d removals are remembered in %d records", len(r.plain.tombstones), len(r.plain.records))
	}
	for i := 0; r.plain.bytes+MaxValue <= maxValues; i++ {
		put(t, r, fmt.Sprint("big", i), strings.Repeat("v", MaxValue))
	}
	if err := r.put("last", make([]byte, MaxValue)); !errors.Is(err, ErrFull) {
		t.Errorf("too many bytes in all: %v", err)
	}
	// Records from other nodes are bounded too. The fullest register fits into one message.
	var ws []record
	for i := range 4 * MaxNames {
		w := record{Name: fmt.Sprintf("%0*d", maxName, i), Version: uint64(i) + 1<<40, Origin: 1 << 63, Deleted: i%3 == 0}
		if !w.Deleted {
			w.Value = make([]byte, maxValues/MaxNames)
		}
		ws = append(ws, w)
	}
	r = NewRegister(nil)
	err := r.Restore(wire.Marshal(ws))
	size := len(r.Encode())
	if !errors.Is(err, ErrFull) || len(r.plain.records) != 2*MaxNames+maxTombstones || size > MaxTransfer {
		t.Errorf("%d records of %d bytes, %v", len(r.plain.records), size, err)
	}
	if !r.delete(ws[1].Name) {
		t.Error("nothing can be removed from a register that is too full")
	}
}

// Writes give the same result in any order, in any grouping, and when they arrive twice.
func TestRegisterOrderOfArrival(t *testing.T) {
	t.Parallel()
	seed := scale.FirstSeed()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range scale.Times(20) {
		writers := make([]*Register, 3)
		for i := range writers {
			writers[i] = NewRegister(nil)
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
			r := NewRegister(nil)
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
	a, b := NewRegister(nil), NewRegister(nil)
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
	if err := errors.Join(b.Restore(a.Encode()), b.Restore(early)); err != nil || a.digest() != b.digest() {
		t.Errorf("the two differ: %v", err)
	}
	if err := b.Restore(old); err != nil || content(b) != "first=1" {
		t.Errorf("%q is back, %v", content(b), err)
	}
}

func TestPullBringsOnlyTheShardThatDiffers(t *testing.T) {
	ahead, behind := NewRegister(nil), NewRegister(nil)
	for i := range 5 * shards {
		put(t, ahead, fmt.Sprint(BulkPrefix, i), "v")
	}
	if err := behind.Restore(ahead.Encode()); err != nil {
		t.Fatal(err)
	}
	put(t, ahead, "#7", "w")
	digest := behind.digest()
	sums := ahead.diffGroups(digest[:])
	got := ahead.find(pageQuery{Shards: behind.diffShards(sums)})
	if len(sums) > perGroup || len(got) > 20 || !slices.Contains(got, ahead.record("#7")) {
		t.Errorf("%d sums and %d records", len(sums), len(got))
	}
}

func TestRegisterOnDisk(t *testing.T) {
	a := NewRegister(nil)
	for i := range 50 {
		put(t, a, fmt.Sprint(i), strings.Repeat("v", i))
		if i%3 == 0 {
			a.delete(fmt.Sprint(i))
		}
	}
	b := NewRegister(func([]string) { t.Error("changed is for others") })
	if err := b.Restore(a.Encode()); err != nil || content(a) != content(b) || a.digest() != b.digest() ||
		a.clock != b.clock {
		t.Errorf("%v: %s, want %s", err, content(b), content(a))
	}
	for _, bad := range [][]byte{nil, {0x93}, []byte("text"), bytes.Repeat([]byte{0xff}, 100)} {
		if err := b.Restore(bad); err == nil || content(a) != content(b) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	bad := wire.Marshal([]record{{Name: "good", Version: 9, Value: []byte("v")}, {Name: "bad"}})
	if err := b.Restore(bad); err == nil || content(a) != content(b) {
		t.Errorf("a malformed record: %v", err)
	}
}

// No message causes a panic or exceeds the bounds. A malformed message changes nothing.
func FuzzRegisterMessages(f *testing.F) {
	r := NewRegister(nil)
	_ = r.put("a", []byte("1"))
	_ = r.put("b", nil)
	r.delete("b")
	f.Add(r.Encode())
	digest := r.digest()
	f.Add(wire.Marshal(digest[:]))
	for _, v := range []any{&control{Op: opMeta, Name: "n", Addr: "a", Proc: 1 << 60, Data: []byte("d")},
		&sharedState{Lost: []sharedLost{{Name: "n2", Addr: "10.0.0.2:1", Incarnation: 1 << 30, Claim: 2, Age: time.Hour,
			Left: true}}, Forgotten: []sharedName{{"n3", 7}}}} {
		b := wire.Marshal(v)
		f.Add(b)
	}
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0x92, 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add(append([]byte{0x81, 0xa1, 'x'}, bytes.Repeat([]byte{0x91}, 1<<20)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, net: simnet.New(1)}
			cfg := w.config("n1")
			cfg.Join, cfg.Register = nil, NewRegister(nil)
			n := w.start(1, cfg)
			put(t, cfg.Register, "own", "v")
			if err := cfg.Register.Restore(b); errors.Is(err, wire.ErrMalformed) && content(cfg.Register) != "own=v" {
				t.Errorf("%v, and yet it changed to %s", err, content(cfg.Register))
			}
			_, _ = n.handlePull(b)
			_, _ = n.handleFetch(b)
			n.mergeState(b)
			_, _ = n.handleControl(&peer{name: "other", wire: "other/0000000001"}, b)
			for _, w := range records(cfg.Register) {
				if !w.valid() {
					t.Errorf("%+v was taken", w)
				}
			}
			if cfg.Register.clock > maxClock {
				t.Errorf("clock %d", cfg.Register.clock)
			}
			_ = n.Close()
			time.Sleep(time.Minute)
		})
	})
}

func sameContent(rs []*Register) bool {
	return !slices.ContainsFunc(rs, func(r *Register) bool {
		return r.digest() != rs[0].digest() || content(r) != content(rs[0])
	})
}

// A member sends the highest possible version. The other members can still write all names, including that one.
func TestMaxVersionDoesNotBlockWrites(t *testing.T) {
	a, b := NewRegister(nil), NewRegister(nil)
	forged := record{Name: "forged", Version: maxClock, Origin: 1 << 63, Value: []byte("x")}
	for _, r := range []*Register{a, b} {
		if err := r.Restore(wire.Marshal([]record{forged})); err != nil {
			t.Fatal("it is not taken")
		}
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
		if content(a) != content(b) || a.digest() != b.digest() {
			t.Fatalf("%s and %s", content(a), content(b))
		}
		if v, ok := a.Get("other"); !ok || string(v) != fmt.Sprint(i) {
			t.Errorf("other is %q", v)
		}
	}
}
