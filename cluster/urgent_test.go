package cluster

import (
	"sync/atomic"
	"testing"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestUrgentMessagesPassABlockedHandler(t *testing.T) {
	for _, kind := range []string{"sockets", "simnet"} {
		t.Run(kind, func(t *testing.T) {
			sim := simnet.New(scale.FirstSeed())
			config := func(i int, name string, join ...string) Config {
				cfg := Config{Name: name, Bind: "127.0.0.1:0", Join: join, Secrets: [][]byte{secret('a', 16)}}
				if kind == "simnet" {
					cfg.Transport, _ = sim.Transport(at(i))
				}
				return cfg
			}
			free := make(chan struct{})
			defer close(free)
			var blocked atomic.Bool
			var got atomic.Int64
			a := startReal(t, config(1, "a"), Events{
				Packet: func(string, []byte) { blocked.Store(true); <-free },
				Urgent: func(_ string, msg []byte) { got.Store(int64(len(msg))) },
			})
			b := startReal(t, config(2, "b", a.Addr().String()), Events{})
			until(t, "two members", func() bool { return len(a.View().Members) == 2 && len(b.View().Members) == 2 })
			for range 20 {
				_ = b.Send("a", []byte("x"))
			}
			until(t, "the handler blocks", blocked.Load)
			for _, size := range []int{1, b.MaxMessage() - 1, b.MaxMessage(), 100_000} {
				if err := b.SendUrgent("a", make([]byte, size)); err != nil {
					t.Fatal(err)
				}
				until(t, "the urgent message has come", func() bool { return got.Load() == int64(size) })
			}
			until(t, "the two large ones went by stream", func() bool { return b.rpc.Stats().LargeOut == 2 })
		})
	}
}
