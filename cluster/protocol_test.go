package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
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
		var log testlog.Log
		cfg := w.config("n1")
		cfg.Logger = log.Logger()
		n1 := w.start(1, cfg)
		// An older build is rejected, and both sides report why.
		cfg = w.config("n2")
		cfg.oldest, cfg.newest = 2, 3
		_, err := w.try(2, cfg)
		expect.ErrorSays(t, "start", err, errMismatch, fmt.Sprintf("protocol ... 2 to 3 here ... %d there", protocolVersion))
		time.Sleep(time.Second)
		w.wantMembers("n1", n1)
		want := fmt.Sprintf("protocol ... %d here ... 2 to 3 there ... upgrade", protocolVersion)
		if !substr.InOrder(log.String(), want) {
			t.Errorf("got the log:\n%swant %q", &log, want)
		}
		// A later build that still speaks this protocol joins.
		cfg = w.config("n3")
		cfg.newest = protocolVersion + 1
		if m, _ := w.start(3, cfg).View().Member("n1"); m.Protocol != protocolVersion {
			t.Errorf("the later build sees %+v", m)
		}
	})
}
