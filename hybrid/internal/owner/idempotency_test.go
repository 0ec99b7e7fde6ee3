package owner

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Times shift a little when a record moves, so each state here seems older than the one before.
func TestAMergeOrdersATakeItsUndoAndItsRetry(t *testing.T) {
	const minute = int64(time.Minute)
	states := []idempotencyRecord{
		{changes: 1, expires: minute, last: execution{Writer: 7, Serial: 1, Spent: 1, At: 30}},
		{changes: 2, expires: 40, undone: true, last: execution{Writer: 7, Serial: 1, At: 20}},
		{changes: 1, expires: minute, last: execution{Writer: 7, Serial: 3, Spent: 1, At: 10}},
	}
	for i, later := range states {
		for _, earlier := range states[:i] {
			expect.Equal(t, "merge", mergeIdempotency(earlier.encode(), later.encode()), later.encode())
			expect.Equal(t, "reverse merge", mergeIdempotency(later.encode(), earlier.encode()), later.encode())
		}
	}
}

func TestAnUndoEndsARecordUnlessAFormerOwnerHasIt(t *testing.T) {
	k := newTestOwner(t, budgets[0])
	k.o.cfg.Idempotency = new(IdempotencyBudget)
	p, _ := k.o.Store.Lock(0, k.now)
	defer p.Unlock()
	for writer, stays := range map[uint32]bool{p.WriterID(): false, p.WriterID() + 1: true} {
		m := idempotencyRecord{name: "call", changes: 1, expires: k.now + int64(IdempotencyTTL),
			last: execution{Writer: writer, At: k.now}}
		k.o.finishUndo(p, k.now, &m, 0)
		expect.Equal(t, "the record stays", m.load(p, k.now), stays)
	}
}
