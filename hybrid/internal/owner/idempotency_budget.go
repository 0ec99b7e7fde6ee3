package owner

import "sync"

// memoSlots is for how many steps a memo counts. By then it has ended, and a sweep has dropped it.
const idempotencySlots = (int64(IdempotencyTTL)+idempotencySlack)/idempotencyStep + 4

// MemoRoom counts the bytes of the memos that a node has written lately. The zero value is ready for use.
// It is safe for concurrent use.
//
// A scope may have as many bytes as are free. So one scope gets half of the room, and n scopes that flood it leave
// at least 1/2^n to the others. Switches share their buffers in this way, under the name "dynamic threshold".
type IdempotencyBudget struct {
	mu    sync.Mutex
	slots [idempotencySlots]idempotencySlot
}

// memoSlot counts the memos of one memoStep.
type idempotencySlot struct {
	step    int64
	bytes   int64
	byScope map[uint64]int64
}

// has says whether a scope may write another memo. room is the bytes for all scopes.
func (m *IdempotencyBudget) fits(now int64, scope uint64, capacity int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	var own, all int64
	for i := range m.slots {
		s := &m.slots[i]
		if s.step <= now/idempotencyStep-idempotencySlots {
			*s = idempotencySlot{}
		}
		own += s.byScope[scope]
		all += s.bytes
	}
	return own < capacity-all
}

func (m *IdempotencyBudget) add(now int64, scope uint64, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	step := now / idempotencyStep
	s := &m.slots[step%idempotencySlots]
	if s.byScope == nil || s.step < step {
		*s = idempotencySlot{step: step, byScope: map[uint64]int64{}}
	}
	s.bytes += bytes
	s.byScope[scope] += bytes
}
