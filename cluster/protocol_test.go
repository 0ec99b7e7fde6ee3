package cluster

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/facts"
)

func TestProtocolNegotiation(t *testing.T) {
	of := func(oldest, newest uint8) *meta {
		m := &meta{Protocol: oldest}
		if newest > oldest {
			m.Newest = newest
		}
		return m
	}
	for _, c := range []struct{ a, b, c, d, want uint8 }{
		{2, 2, 2, 2, 2}, {2, 3, 2, 2, 2}, {2, 3, 2, 3, 3}, {3, 4, 2, 3, 3}, {3, 4, 2, 2, 0}, {4, 5, 2, 3, 0},
		{3, 3, 2, 3, 3}, {1, 1, 2, 3, 0},
	} {
		one, other := of(c.a, c.b), of(c.c, c.d)
		for _, got := range []uint8{one.commonProtocol(other), other.commonProtocol(one)} {
			if got != c.want {
				t.Errorf("%d to %d and %d to %d: %d, want %d", c.a, c.b, c.c, c.d, got, c.want)
			}
		}
	}
}

func TestProtocolMismatchIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var log lockedBuffer
		cfg := w.config("n1")
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n1 := w.start(1, cfg)
		far := n1.meta
		far.Protocol, far.Newest = 2, 3
		err := n1.meta.checkSettings(&far)
		const want = "protocol ... 17 here ... 2 to 3 there ... upgrade"
		if !errors.Is(err, ErrMismatch) || !facts.In(err.Error(), want) {
			t.Errorf("%v", err)
		}
		// An older build is rejected, and both sides report why.
		cfg = w.config("n2")
		cfg.oldest, cfg.newest = 2, 3
		if _, err := w.try(2, cfg); !errors.Is(err, ErrMismatch) ||
			!facts.In(err.Error(), "protocol ... 2 to 3 here ... 16 there") {
			t.Errorf("start: %v", err)
		}
		time.Sleep(time.Second)
		if !alive("n1", n1) || !facts.In(log.String(), want) {
			t.Errorf("%s; the log: %s", names(n1.View()), log.String())
		}
		// A later build that still speaks this protocol joins.
		cfg = w.config("n3")
		cfg.newest = Protocol + 1
		if m, _ := w.start(3, cfg).View().Member("n1"); m.Protocol != Protocol {
			t.Errorf("the later build sees %+v", m)
		}
	})
}

// lockedBuffer is a log that is read while it is written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
