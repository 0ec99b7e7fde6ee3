package hybrid

import (
	"maps"
	"testing"
)

// A member that comes back may get its keys before it hears that it was removed. It must not merge them yet.
func TestHandOffBeforeTheNewsOfARemoval(t *testing.T) {
	w, _ := tapped(t, 3, 0, slow(90), 1)
	key := w.keys[0]
	x, other := w.owner(key), w.others(key)[0]
	part := x.e.partOf(x.e.ring.Hash(w.spec.Name, key))
	table := idOf(x.e.status.Table)
	table.version += 2
	h := &handOff{id: 1, inc: other.e.inc, epoch: 99, table: table, parts: newBits(len(x.e.parts))}
	h.parts.set(part)
	applied := maps.Clone(x.e.parts[part].applied)
	x.e.ReceiveTransfer(x.e.Now(), other.name, encodeHandOff(h))
	if p := x.e.parts[part]; len(p.pending) != 1 || !maps.Equal(p.applied, applied) {
		t.Errorf("%d hand-offs are kept, and %v are applied; want it kept for its table", len(p.pending), p.applied)
	}
}

// The newcomer gets its table 80 ms late, which is longer than AskTimeout.
func TestWaitSitsOutASlowHandOff(t *testing.T) {
	s := slow(300)
	s.Mode, s.Fallback = Strict, FallbackWait
	w, taps := tapped(t, 3, 1, s, 12)
	w.revive(w.nodes[3])
	for _, tap := range taps {
		tap.leaseDelay = 80 * ms
	}
	var longest int64
	for end := w.now + 3*sec; w.now < end; w.sleep(15 * ms) {
		for _, key := range w.keys {
			sent := w.now
			if d := w.nodes[0].ask(key, 1); !d.OK {
				t.Fatalf("%s: %+v", key, d)
			}
			longest = max(longest, w.now-sent)
		}
	}
	if longest <= int64(w.nodes[0].e.cfg.AskTimeout) {
		t.Errorf("no request met the hand-off: the longest took %d ms", longest/ms)
	}
}
