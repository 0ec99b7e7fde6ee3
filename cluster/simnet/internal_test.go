package simnet

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The network retains no state for a stream, however its two ends finish.
func TestStreamsAreForgotten(t *testing.T) {
	const a, b = "10.0.0.1:1", "10.0.0.2:1"
	for what, end := range map[string]func(n *Network, near, far net.Conn){
		"near first": func(_ *Network, near, far net.Conn) {
			near.Close()
			time.Sleep(time.Second)
			far.Close()
		},
		"far first": func(_ *Network, near, far net.Conn) {
			far.Close()
			time.Sleep(time.Second)
			near.Close()
		},
		"both at once":      func(_ *Network, near, far net.Conn) { far.Close(); near.Close() },
		"crash":             func(n *Network, near, far net.Conn) { n.Crash(a); far.Close() },
		"close, crash":      func(n *Network, near, far net.Conn) { far.Close(); n.Crash(a) },
		"close, late crash": func(n *Network, near, far net.Conn) { far.Close(); time.Sleep(time.Second); n.Crash(a) },
		"both crash":        func(n *Network, _, _ net.Conn) { n.Crash(a); n.Crash(b) },
		"crash in a cut":    func(n *Network, near, far net.Conn) { n.Isolate(a); n.Crash(a); n.Heal(); far.Close() },
		"close in a cut": func(n *Network, near, far net.Conn) {
			n.Isolate(a)
			near.Close()
			far.Close()
			time.Sleep(time.Second)
			n.Heal()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := New(1)
			defer n.Close()
			ta, err := n.Transport(a)
			if err != nil {
				t.Fatal(err)
			}
			tb, err := n.Transport(b)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := n.Transport("10.0.0.3:1"); err != nil { // the network goes on
				t.Fatal(err)
			}
			near, err := ta.DialTimeout(b, time.Second)
			if err != nil {
				t.Fatal(err)
			}
			far := <-tb.StreamCh()
			for _, c := range []net.Conn{near, far} {
				if _, err := c.Write([]byte("some bytes that nobody reads")); err != nil {
					t.Fatal(err)
				}
			}
			end(n, near, far)
			time.Sleep(time.Second)
			n.mu.Lock()
			defer n.mu.Unlock()
			expect.Equal(t, what+": pipes", len(n.pipes), 0)
			expect.Equal(t, what+": open ends", len(ta.conns)+len(tb.conns), 0)
			expect.Equal(t, what+": events", len(n.queue), 0)
			expect.Equal(t, what+": timer", n.timerAt, idle)
		})
	}
}
