package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/stream"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// A few tests on real sockets, on loopback. They wait for conditions, never for a time.

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

func startReal(t testing.TB, cfg Config, ev Events) *Cluster {
	t.Helper()
	cfg.Logger = quiet()
	c, err := Start(t.Context(), cfg, ev)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// until waits for a condition in real time.
func until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not yet: %s", what)
		}
	}
}

func echo() Events {
	return Events{Call: func(_ context.Context, _ string, req []byte) ([]byte, error) { return req, nil }}
}

func TestTwoNodesOnLoopback(t *testing.T) {
	scale.SkipIfQuick(t)
	for _, bind := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(bind, func(t *testing.T) {
			if l, err := net.Listen("tcp", bind); err != nil {
				t.Skip(err) // a machine without IPv6
			} else {
				_ = l.Close()
			}
			secret := [][]byte{make([]byte, 16)}
			a := startReal(t, Config{Name: "a", Bind: bind, Secrets: secret}, echo())
			b := startReal(t, Config{Name: "b", Bind: bind, Secrets: secret, Join: []string{a.Addr().String()}}, echo())
			until(t, "two members", func() bool { return len(a.View().Members) == 2 && len(b.View().Members) == 2 })
			for _, size := range []int{0, 100, b.MaxMessage(), 1 << 20} {
				got, err := b.Call(t.Context(), "a", make([]byte, size))
				if err != nil || len(got) != size {
					t.Errorf("call of %d bytes: %d, %v", size, len(got), err)
				}
			}
			until(t, "both have reached their seeds", func() bool { return a.View().SeedQuorum && b.View().SeedQuorum })
			if err := b.Leave(t.Context()); err != nil {
				t.Error(err)
			}
			until(t, "b has left", func() bool { return len(a.View().Members) == 1 })
		})
	}
}

func TestPortInUseFailsTheStart(t *testing.T) {
	a := startReal(t, Config{Name: "a", Bind: "127.0.0.1:0"}, Events{})
	_, err := Start(t.Context(), Config{Name: "b", Bind: a.Addr().String(), Logger: quiet()}, Events{})
	if err == nil || !strings.Contains(err.Error(), a.Addr().String()) {
		t.Errorf("second node on %s: %v", a.Addr(), err)
	}
}

func TestStartNamesTheWrongSetting(t *testing.T) {
	good := Config{Name: "a", Bind: "127.0.0.1:0", Logger: quiet()}
	for want, change := range map[string]func(*Config){
		"name ... empty":      func(c *Config) { c.Name = "" },
		"unprintable":         func(c *Config) { c.Name = "a b" },
		"cluster name":        func(c *Config) { c.ClusterName = strings.Repeat("c", 65) },
		"secret 1 has 5":      func(c *Config) { c.Secrets = [][]byte{[]byte("short")} },
		"profile":             func(c *Config) { c.Profile = "moon" },
		"packet size":         func(c *Config) { c.PacketSize = 100 },
		"HTTP address":        func(c *Config) { c.HTTP = strings.Repeat("h", 300) },
		"sync interval":       func(c *Config) { c.SyncInterval = -1 },
		"partitions":          func(c *Config) { c.Ring.Partitions = -1 },
		`join "::1:7946"`:     func(c *Config) { c.Join = []string{"::1:7946"} },
		"secret ... insecure": func(c *Config) { c.Bind = "0.0.0.0:0"; c.Advertise = "10.0.0.1" },
	} {
		cfg := good
		change(&cfg)
		c, err := Start(t.Context(), cfg, Events{})
		if err == nil {
			_ = c.Close()
		}
		expect.ErrorSays(t, "Start", err, ErrConfig, want)
	}
}

func benchPair(b *testing.B, ev Events, packetSize int) (*Cluster, *Cluster) {
	x := startReal(b, Config{Name: "x", Bind: "127.0.0.1:0", PacketSize: packetSize}, ev)
	y := startReal(b, Config{Name: "y", Bind: "127.0.0.1:0", PacketSize: packetSize, Join: []string{x.Addr().String()}},
		ev)
	until(b, "two members", func() bool { return len(x.View().Members) == 2 && len(y.View().Members) == 2 })
	return x, y
}

func BenchmarkCallParallel(b *testing.B) {
	for _, size := range []int{1400, 65000} {
		b.Run(fmt.Sprint("packet=", size), func(b *testing.B) {
			x, _ := benchPair(b, echo(), size)
			req := make([]byte, 64)
			b.SetParallelism(64)
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := x.Call(b.Context(), "y", req); err != nil {
						b.Error(err)
						return
					}
				}
			})
			s := x.rpc.Stats()
			b.ReportMetric(float64(s.PacketsOut)/float64(max(s.Calls, 1)), "packets/call")
		})
	}
}

// BenchmarkLink is one request at a time between two nodes with a secret, as for a forwarded take.
func BenchmarkLink(b *testing.B) {
	for _, link := range []string{"udp", "tunnel"} {
		b.Run("link="+link, func(b *testing.B) {
			cfg := Config{Name: "x", Bind: "127.0.0.1:0", Secrets: [][]byte{make([]byte, 32)}}
			x := startReal(b, cfg, Events{})
			cfg.Name, cfg.Join = "y", []string{x.Addr().String()}
			y := startReal(b, cfg, Events{Request: func(_ string, msg []byte, reply func([]byte)) { reply(msg) }})
			until(b, "two members", func() bool { return len(x.View().Members) == 2 && len(y.View().Members) == 2 })
			if link == "tunnel" {
				forceTunnel(b, x.gossip, x.snap.Load().byName["y"])
				until(b, "a tunnel", func() bool { return len(x.Tunnels())+len(y.Tunnels()) == 2 })
			}
			var latencies []time.Duration
			msg, done := make([]byte, 100), make(chan error, 1)
			for b.Loop() {
				began := time.Now()
				expect.Is(b, "error", x.Request("y", msg, func(_ []byte, err error) { done <- err }), nil)
				expect.Is(b, "error", <-done, nil)
				latencies = append(latencies, time.Since(began))
			}
			slices.Sort(latencies)
			b.ReportMetric(float64(latencies[len(latencies)/2]), "median-ns")
		})
	}
}

// forceTunnel opens a tunnel that stays although UDP works.
func forceTunnel(tb testing.TB, g *gossip, p *peer) {
	conn, hello, err := stream.Dial(func() (net.Conn, error) {
		return g.transport.DialTimeout(p.addr().String(), time.Minute)
	})
	expect.Is(tb, "error", err, nil)
	s, err := g.streams.Connect(conn, hello, p.proc)
	expect.Is(tb, "error", err, nil)
	t := g.newTunnel(s, p.wire, p.proc, true)
	g.spawn(func() { _ = s.Receive(func(typ stream.Type, b []byte) error { return g.handleTunnel(t, typ, b) }) })
}
