package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// sent records and validates the packets that a batcher writes.
type sent struct {
	t     *testing.T
	space int
	delay time.Duration // each write takes this long

	mu      sync.Mutex
	writing bool
	ids     []uint64
	packets int
}

func (s *sent) write(w *packet) {
	encoded := w.Bytes()
	s.mu.Lock()
	if s.writing {
		s.t.Error("two writes at once")
	}
	s.writing = true
	s.mu.Unlock()
	copied := bytes.Clone(encoded)
	if s.delay > 0 {
		time.Sleep(s.delay)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing = false
	s.packets++
	if !bytes.Equal(copied, encoded) {
		s.t.Error("the bytes changed during the write")
	}
	if len(encoded) > headerOverhead+s.space {
		s.t.Errorf("a packet of %d bytes, at most %d fit", len(encoded), s.space)
	}
	var r wire.Reader
	r.Reset(encoded)
	r.Uint() // the hop
	readHeader(&r)
	for r.More() {
		f := readFrame(&r)
		s.ids = append(s.ids, f.id)
		if len(f.body) >= 8 && binary.BigEndian.Uint64(f.body) != f.id {
			s.t.Errorf("frame %d has the body of %d", f.id, binary.BigEndian.Uint64(f.body))
		}
	}
}

// Many goroutines add frames of all sizes. Each accepted frame is written once and in its sender's order. No packet is
// too large.
func TestBatcherLosesNothing(t *testing.T) {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	synctest.Test(t, func(t *testing.T) {
		out := &sent{t: t, space: 300, delay: time.Microsecond}
		var spawned sync.WaitGroup
		b := &batcher{space: out.space, write: out.write, spawn: func(f func()) bool { spawned.Go(f); return true }}
		var senders sync.WaitGroup
		const each = 400
		for s := range uint64(8) {
			senders.Go(func() {
				r := rand.New(rand.NewPCG(seed, s))
				for i := range uint64(each) {
					body := make([]byte, r.IntN(out.space-frameOverhead+1))
					id := s<<32 | i
					if len(body) >= 8 {
						binary.BigEndian.PutUint64(body, id)
					}
					if err := b.add(frame{kind: kindMsg, id: id, body: body}); err != nil {
						t.Errorf("add: %v", err)
					}
					clear(body) // The caller may reuse its buffer.
					if r.IntN(3) == 0 {
						time.Sleep(time.Duration(r.IntN(2000)))
					}
				}
			})
		}
		senders.Wait()
		spawned.Wait()
		expect.Equal(t, "written frames", len(out.ids), 8*each)
		next := make(map[uint64]uint64)
		for _, id := range out.ids {
			if id&0xffffffff != next[id>>32] {
				t.Fatalf("sender %d: %d comes when %d is due", id>>32, id&0xffffffff, next[id>>32])
			}
			next[id>>32]++
		}
		t.Logf("%d frames in %d packets", len(out.ids), out.packets)
	})
}

func TestBatcherBatchesOnlyWhenBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sent{t: t, space: 1000, delay: time.Millisecond}
		b := &batcher{space: out.space, write: out.write, spawn: func(f func()) bool { go f(); return true }}
		began := time.Now()
		go func() { _ = b.add(frame{kind: kindMsg, id: 0}) }()
		time.Sleep(100 * time.Microsecond) // the first one is being written
		for i := range uint64(20) {
			_ = b.add(frame{kind: kindMsg, id: i + 1})
		}
		expect.Equal(t, "time after adding to a busy batcher", time.Since(began), 100*time.Microsecond)
		time.Sleep(10 * time.Millisecond)
		out.mu.Lock()
		defer out.mu.Unlock()
		if out.packets != 2 || len(out.ids) != 21 {
			t.Errorf("%d frames in %d packets, want 21 in 2", len(out.ids), out.packets)
		}
	})
}

// A caller that finds the batcher idle must not be stuck writing other callers' messages.
func TestBatcherDoesNotStarveItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sent{t: t, space: frameOverhead + 8, delay: time.Millisecond}
		b := &batcher{space: out.space, write: out.write, spawn: func(f func()) bool { go f(); return true }}
		stop := make(chan struct{})
		go func() {
			for i := uint64(1); ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(500 * time.Microsecond):
					_ = b.add(frame{kind: kindMsg, id: i})
				}
			}
		}()
		began := time.Now()
		_ = b.add(frame{kind: kindMsg, id: 0})
		expect.InRange(t, "time of add", time.Since(began), 0, 20*time.Millisecond)
		close(stop)
		time.Sleep(time.Second)
	})
}

func TestBatcherQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		block, dropped := make(chan struct{}), 0
		b := &batcher{
			space: 1000, write: func(*packet) { <-block },
			spawn: func(f func()) bool { go f(); return true }, drop: func() { dropped++ },
		}
		go func() { _ = b.add(frame{kind: kindMsg, id: 0}) }()
		synctest.Wait()
		taken := 0
		for range 2000 {
			switch err := b.add(frame{kind: kindMsg, id: 1, body: make([]byte, 900)}); {
			case err == nil:
				taken++
			case !errors.Is(err, ErrBusy):
				t.Fatal(err)
			}
		}
		expect.InRange(t, "queued frames", taken, 1000, maxQueued/900)
		expect.Equal(t, "dropped frames", dropped, 2000-taken)
		close(block)
	})
}

func TestRepliesToOnePacketShareAPacket(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2 := w.pair()
		time.Sleep(10 * time.Millisecond)
		before := n1.peer("n2").Received()
		var replies sync.WaitGroup
		for range 10 {
			replies.Add(1)
			if err := n1.peer(n2.cfg.Name).QueueRequest([]byte("echo"), func([]byte, error) { replies.Done() }); err != nil {
				t.Fatal(err)
			}
		}
		n1.Flush()
		replies.Wait()
		synctest.Wait()
		if got := n1.peer("n2").Received() - before; got != 1 {
			t.Errorf("the replies came in %d packets, want 1", got)
		}
	})
}
