package hybrid

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// slowSocket stands for an owner that needs some time for each report. Its buffer drops packets when it is full.
type slowSocket struct {
	Network
	owner     *simNode
	perReport int64
	room      int // packets
	freeAt    int64
	dropped   int
}

func (s *slowSocket) Send(to string, msg []byte) error {
	m, err := decode(msg)
	if err != nil || to != s.owner.name {
		return s.Network.Send(to, msg)
	}
	if s.room == 0 {
		s.dropped++
		return nil
	}
	w, msg := s.owner.w, bytes.Clone(msg)
	s.room--
	s.freeAt = max(s.freeAt, w.now) + int64(len(m.reports))*s.perReport
	w.after(s.freeAt-w.now, func() {
		s.room++
		_ = s.Network.Send(to, msg)
	})
	return nil
}

// rush is a node that asks one owner for many new keys at once. It knows the owner's key "k" already.
type rush struct {
	*simNode
	socket  *slowSocket
	keys    []string
	byOwner int // requests that the owner allowed
	others  []Decision
}

const rushKeys = 8 * askWindow

func newRush(t *testing.T, f Fallback, perReport time.Duration, room int) *rush {
	s := slow(90)
	s.Fallback = f
	w := quiet(t, 3, 0, s)
	r := &rush{simNode: w.others("k")[0]}
	r.ask("k", 1)
	r.socket = &slowSocket{Network: r.e.cfg.Network, owner: w.owner("k"), perReport: int64(perReport), room: room}
	r.e.cfg.Network = r.socket
	for i := 0; len(r.pending) < rushKeys; i++ {
		if key := fmt.Sprint("user-", i); w.owner(key) == r.socket.owner {
			_, p := r.limit.Begin(key, 1)
			r.pending = append(r.pending, &pendingTake{w: p, at: w.now, then: r.note})
			r.keys = append(r.keys, key)
			w.sleep(1) // so that the asks are not those of one call
		}
	}
	r.settle()
	return r
}

func (r *rush) note(d Decision) {
	if d.OK && d.Source == SourceOwner {
		r.byOwner++
	} else {
		r.others = append(r.others, d)
	}
}

// finish waits for all decisions, and checks that nothing stays in the backlog.
func (r *rush) finish() {
	r.w.t.Helper()
	r.w.sleep(3 * sec)
	if b := r.e.peer(r.socket.owner.name).backlog; len(r.pending)+b.sent+len(b.waiting) != 0 {
		r.w.t.Errorf("%d requests wait; the backlog has %d sent and %d waiting", len(r.pending), b.sent, len(b.waiting))
	}
}

// allAllowed checks that the owner has allowed every request, and has charged it once.
func (r *rush) allAllowed() {
	r.w.t.Helper()
	if r.finish(); len(r.others) > 0 {
		r.w.t.Fatalf("%v: %d of %d allowed; another: %+v", r.w.spec.Fallback, r.byOwner, rushKeys, r.others[0])
	}
	for _, key := range r.keys {
		if pool, out := r.w.balance(key); !near(pool, 89) || out != 0 {
			r.w.t.Fatalf("%s has %.3f, and %.0f are out", key, pool, out)
		}
	}
}

// TestNewKeysKeepToTheWindow: while no answer comes, the owner hears of no more keys than that.
func TestNewKeysKeepToTheWindow(t *testing.T) {
	r := newRush(t, FallbackWait, 0, 1000)
	o := r.socket.owner
	r.w.cut[[2]int{o.id, r.id}] = true
	r.w.sleep(2 * tick)
	if heard := o.e.nledgers - 1; heard != askWindow {
		t.Errorf("the owner has heard of %d new keys", heard)
	}
	r.w.heal()
	r.allAllowed()
}

// TestSlowOwnerDecidesAllNewKeys, though that takes several times AskTimeout. A known key does not wait for them.
func TestSlowOwnerDecidesAllNewKeys(t *testing.T) {
	for _, f := range []Fallback{FallbackShare, FallbackWait, FallbackDeny} {
		r := newRush(t, f, 50*time.Microsecond, 1000)
		for len(r.pending) > 0 {
			if d := r.ask("k", 1); !d.OK || d.Source != SourceOwner {
				t.Errorf("%v: a known key, after %d new ones: %+v", f, r.byOwner, d)
			}
			r.w.sleep(10 * ms)
		}
		if r.allAllowed(); r.w.slowest < 3*int64(r.e.cfg.AskTimeout) {
			t.Errorf("%v: the owner was not slow: it took %v", f, time.Duration(r.w.slowest))
		}
	}
}

// TestAsksThatAnOwnerHasYetToReadAreNotRepeated: repeats would make a slow owner slower.
func TestAsksThatAnOwnerHasYetToReadAreNotRepeated(t *testing.T) {
	r := newRush(t, FallbackWait, 150*time.Microsecond, 1000)
	if r.allAllowed(); r.e.stats.resent.Load() > askWindow {
		t.Errorf("%d of %d asks were repeated", r.e.stats.resent.Load(), rushKeys)
	}
}

func TestDroppedAsksAreRepeated(t *testing.T) {
	for _, f := range []Fallback{FallbackShare, FallbackWait} {
		r := newRush(t, f, 10*time.Microsecond, 8)
		if r.allAllowed(); r.socket.dropped == 0 {
			t.Errorf("%v: no packet was dropped", f)
		}
	}
}

// TestBacklogOfADeadOwner: share lets in when the answers stop, and wait gives up when the owner counts as silent.
func TestBacklogOfADeadOwner(t *testing.T) {
	for f, most := range map[Fallback]int64{FallbackShare: tick, FallbackWait: 4 * tick} {
		r := newRush(t, f, 100*time.Microsecond, 1000)
		r.w.sleep(20 * ms)
		r.socket.owner.kill()
		r.socket.owner.hostDown = true
		if r.finish(); r.w.slowest > most || len(r.others) == 0 {
			t.Errorf("%v: the fallback decided %d, the last after %v", f, len(r.others), time.Duration(r.w.slowest))
		}
		for _, d := range r.others {
			if d.OK != (f == FallbackShare) || !d.OK && d.Err != ErrUndecided {
				t.Fatalf("%v: %+v", f, d)
			}
		}
	}
}

// TestWaitForABusyOwnerIsBounded, even if it keeps answering.
func TestWaitForABusyOwnerIsBounded(t *testing.T) {
	r := newRush(t, FallbackWait, time.Millisecond, 8)
	r.finish()
	if late := r.w.slowest - busyTimeouts*int64(r.e.cfg.AskTimeout); late < 0 || late > 2*pollEvery {
		t.Errorf("the last request waited for %v", time.Duration(r.w.slowest))
	}
}
