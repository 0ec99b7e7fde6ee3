package cluster

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/testlog"
)

func dropAll(string, int) bool { return true }

// filtered starts a node whose packets pass a filter.
func (w *world) filtered(i int, log *testlog.Log, drop func(to string, size int) bool) (*node, *packetFilter) {
	filter := &packetFilter{Transport: w.transport(i)}
	if drop != nil {
		filter.drop.Store(&drop)
	}
	cfg := w.secured(fmt.Sprint("n", i), secret('a', 16))
	cfg.Transport, cfg.Logger = filter, log.Logger()
	return w.start(i, cfg), filter
}

func (n *node) hasTunnel(to *node) bool { return n.gossip.transport.Tunnel(to.wire) != nil }

func TestATunnelReplacesUDPUntilItHeals(t *testing.T) {
	t.Parallel()
	for name, drop := range map[string]func(string, int) bool{
		"all packets":  dropAll,
		"full packets": func(_ string, size int) bool { return size >= 1400 },
	} {
		for _, faulty := range []int{1, 2} {
			t.Run(fmt.Sprint(name, " of n", faulty), func(t *testing.T) {
				inBubble(t, func(t *testing.T, w *world) {
					var log testlog.Log
					drops := map[int]func(string, int) bool{faulty: drop}
					n1, f1 := w.filtered(1, &log, drops[1])
					n2, f2 := w.filtered(2, &log, drops[2])
					w.within(time.Second, "a tunnel", func() bool { return n1.hasTunnel(n2) && n2.hasTunnel(n1) })
					time.Sleep(time.Minute) // it outlasts idle time
					n1.mustEcho(t, "n2")
					n2.ranOnce(t, 4)
					f1.drop.Store(nil)
					f2.drop.Store(nil)
					w.within(10*time.Second, "UDP", func() bool { return !n1.hasTunnel(n2) && !n2.hasTunnel(n1) })
					n2.mustEcho(t, "n1")
					expect.Equal(t, "lines about the start", log.Count(slog.LevelInfo, "member", "address"), 1)
					expect.Equal(t, "lines about the start and the end", log.Count(slog.LevelInfo, "member"), 2)
					expect.Equal(t, "warnings", log.Count(slog.LevelWarn), 0)
				})
			})
		}
	}
}

// The previous release would accept the stream and then reject the greeting, so it is not even asked.
func TestANodeWithoutTunnelsGetsNone(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var log testlog.Log
		n1, filter := w.filtered(1, &log, nil)
		n2, _ := w.filtered(2, &log, nil)
		time.Sleep(3 * time.Second)
		n2.setMeta(func(m *meta) { m.Tunnels = false })
		n2.snap.Load().byName["n1"].watched.Store(true) // it dials none either
		time.Sleep(3 * time.Second)
		drop := dropAll
		filter.drop.Store(&drop)
		w.within(5*time.Second, "an error", func() bool { return n1.View().LinkErr != nil })
		expect.Equal(t, "error", n1.View().LinkErr, errNoTunnels)
		filter.drop.Store(nil)
		w.within(10*time.Second, "no error", func() bool { return n1.View().LinkErr == nil })
	})
}
