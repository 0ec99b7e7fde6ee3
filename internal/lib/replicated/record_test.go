package replicated

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func restore(t *testing.T, r *Register, files ...[]byte) {
	t.Helper()
	for _, file := range files {
		if err := r.Restore(file); err != nil {
			t.Fatal(err)
		}
	}
}

func TestExpiredEntriesLeaveATombstoneOnlyToShadowOlderOnes(t *testing.T) {
	const never = 0
	for _, c := range []struct {
		ends       []time.Duration // of the writes to one name
		tombstones int
	}{
		{[]time.Duration{time.Hour}, 0},
		{[]time.Duration{time.Minute, time.Hour}, 0},
		{[]time.Duration{never, time.Hour}, 1},
		{[]time.Duration{24 * time.Hour, time.Hour}, 1},
		{[]time.Duration{never, time.Minute, time.Hour}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			writer := New(nil)
			var files [][]byte
			for _, end := range c.ends {
				w := Write{Name: "a", Value: []byte("v")}
				if end != never {
					w.Until = time.Now().Add(end)
				}
				if err := writer.write(w); err != nil {
					t.Fatal(err)
				}
				files = append(files, writer.Encode())
			}
			time.Sleep(time.Hour)
			if names := writer.Expire(); names != nil {
				t.Errorf("%v: it expires before a slower clock has seen its end", c.ends)
			}
			time.Sleep(2 * ExpireInterval)
			if names := writer.Expire(); len(names) != 1 {
				t.Errorf("%v: %q expired", c.ends, names)
			}
			restore(t, writer, files...)
			reader := New(nil)
			restore(t, reader, files[len(files)-1], files[0])
			for _, r := range []*Register{writer, reader} {
				expect.Equal(t, fmt.Sprint(c.ends, ": content"), content(r), "")
				expect.Equal(t, fmt.Sprint(c.ends, ": tombstones"), len(r.regular.records), c.tombstones)
				expect.Equal(t, fmt.Sprint(c.ends, ": digest"), r.digest(), writer.digest())
			}
		})
	}
}

func TestBulkNamesHaveBoundsOfTheirOwn(t *testing.T) {
	scale.SkipIfSmall(t)
	r := New(nil)
	put(t, r, "removed", "v")
	r.delete("removed")
	writes := make([]Write, maxBulkNames+1)
	for i := range writes {
		writes[i].Name = fmt.Sprint(BulkPrefix, i)
	}
	if _, err := r.Prepare(writes...); !errors.Is(err, ErrFull) {
		t.Errorf("one name too many: got %v, want ErrFull", err)
	}
	change, err := r.Prepare(writes[1:]...)
	if err != nil || len(r.BulkNames()) != 0 {
		t.Fatalf("before Commit: %d names, %v", len(r.BulkNames()), err)
	}
	r.Commit(change)
	put(t, r, "limit", "v")
	for _, w := range writes[:maxTombstones+2] {
		r.delete(w.Name)
	}
	if content(r) != "limit=v" || r.record("removed") == nil {
		t.Errorf("%q, and the tombstone is %v", content(r), r.record("removed"))
	}
}

// Records in a file or page are not ordered by age.
func TestRegisterKeepsTheNewestTombstonesInAnyOrder(t *testing.T) {
	scale.SkipIfSmall(t)
	const extra = 5000
	list := make([]record, maxBulkTombstones+extra)
	for i, age := range rand.New(rand.NewPCG(scale.FirstSeed(), 0)).Perm(len(list)) {
		list[i] = record{Name: fmt.Sprint(BulkPrefix, age), Version: uint64(len(list) - age), Deleted: true}
	}
	r := New(nil)
	if _, err := r.merge(list); err != nil {
		t.Fatal(err)
	}
	put(t, r, BulkPrefix+"7", "a value replaces its tombstone")
	for age := range list {
		if kept := r.record(fmt.Sprint(BulkPrefix, age)) != nil; kept != (age < maxBulkTombstones) {
			t.Fatalf("the tombstone of age %d: kept is %v", age, kept)
		}
	}
	if left := r.bulk.tombstones; len(left) != maxBulkTombstones-1 || slices.ContainsFunc(left, (*record).live) {
		t.Errorf("%d tombstones, or a wrong one", len(left))
	}
}
