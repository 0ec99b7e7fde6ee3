package bucket

import (
	"testing"
	"time"
)

func TestTryTakeLeavesWhatItMustKeep(t *testing.T) {
	p := mustParse(t, "10/h").Packed()
	var a Atomic
	for _, step := range []struct {
		n, keep int64
		want    Attempt
	}{
		{7, 4, Undecided},
		{6, 4, Allowed},
		{1, 4, Undecided},
		{5, 4, Denied},
		{4, 0, Allowed},
		{1, 0, Denied},
	} {
		before := a.Load()
		word, _, got := a.TryTake(p, 0, step.n, step.keep)
		if changed := a.Load() != before; got != step.want || changed != (got == Allowed) || word != a.Load() {
			t.Fatalf("%+v: got attempt %d and word %d; the bucket went from %d to %d", step, got, word, before, a.Load())
		}
	}
}

func TestAFrozenAtomicDecidesNothing(t *testing.T) {
	p := mustParse(t, "10/h").Packed()
	var a Atomic
	stale := a.Load()
	last, _, _ := a.TryTake(p, 0, 3, 0)
	if a.FreezeIf(stale) {
		t.Fatal("FreezeIf froze a bucket that a take had changed")
	}
	if got := a.Freeze(); got != last {
		t.Fatalf("Freeze returned the word %d, want %d", got, last)
	}
	if _, _, got := a.TryTake(p, time.Minute, 1, 0); got != Undecided || a.Load() != Frozen {
		t.Fatalf("frozen: got attempt %d and word %d, want Undecided and Frozen", got, a.Load())
	}
	a.Thaw(last)
	if _, out, got := a.TryTake(p, 0, 1, 0); got != Allowed || out.Remaining != 6 {
		t.Errorf("thawed: got attempt %d and %+v, want Allowed with 6 left", got, out)
	}
}
