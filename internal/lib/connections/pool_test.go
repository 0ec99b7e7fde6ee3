package connections

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const mib = 1 << 20

// chart has the max_memory of the Helm chart, which gives connections 48 MiB.
var chart = Config{MaxMemory: 80 * mib, Logger: slog.New(slog.DiscardHandler)}

type from struct {
	net.Conn
	address string
}

func (f from) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(f.address), 9))
}

func dial(p *Pool, port Port, address, token string) *Conn {
	_, far := net.Pipe()
	c := p.Admit(from{far, address}, port)
	c.Identify(token)
	return c
}

func TestTheBoundFollowsMaxMemory(t *testing.T) {
	for cfg, want := range map[Config]int64{
		{MaxMemory: 80 * mib}: 48, {MaxMemory: 1000 * mib}: 232, {MaxMemory: 8000 * mib}: 312,
		{MaxMemory: 80 * mib, Max: 100_000}: 48, {}: 312, {Max: 8}: 312, {Max: 32_000}: 1000,
	} {
		if got := cfg.MaxBytes() / mib; got != want {
			t.Errorf("%+v: %d MiB, want %d", cfg, got, want)
		}
	}
}

func TestAFloodEvictsOnlyItself(t *testing.T) {
	many := func(i int) string { return fmt.Sprintf("10.1.%d.%d", i/256, i%256) }
	for name, flood := range map[string]func(p *Pool, i int){
		"another port":    func(p *Pool, i int) { dial(p, Envoy, "10.0.0.1", "web") },
		"the cluster":     func(p *Pool, i int) { dial(p, Cluster, "10.0.0.1", "") },
		"another token":   func(p *Pool, i int) { dial(p, HTTP, "10.0.0.1", "other") },
		"another address": func(p *Pool, i int) { dial(p, HTTP, "10.0.0.2", "web") },
		"many strangers":  func(p *Pool, i int) { dial(p, HTTP, many(i), "") },
	} {
		for most, size := range map[int]int{0: 1700, 100: 200} { // without Max, memory is the bound
			synctest.Test(t, func(t *testing.T) {
				cfg := chart
				cfg.Max = most
				p := New(cfg)
				quiet := []*Conn{dial(p, HTTP, "10.0.0.1", "web"), dial(p, HTTP, "10.0.0.1", "web")}
				for i := range size {
					flood(p, i)
				}
				quiet = append(quiet, dial(p, HTTP, "10.0.0.1", "web"))
				time.Sleep(grace + 1)
				expect.InRange(t, name+": bytes", p.Stats().Bytes, 0, p.Stats().MaxBytes)
				expect.InRange(t, name+": open connections", p.Stats().Open, 0, int(p.maxConns))
				for i, c := range quiet {
					if c.Err() != nil {
						t.Errorf("%s, at most %d: quiet connection %d is evicted", name, most, i)
					}
				}
			})
		}
	}
}

func TestOneCallerLosesItsLargestAndThenItsIdlestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := chart
		cfg.Max = 3
		p := New(cfg)
		next := func() *Conn { return dial(p, HTTP, "10.0.0.1", "") }
		busy, idle, large := next(), next(), next()
		hold := large.Hold()
		hold.Set(mib)
		busy.Used()
		if next(); large.Err() == nil || idle.Err() != nil {
			t.Error("the largest connection must go first")
		}
		if next(); idle.Err() == nil || busy.Err() != nil {
			t.Error("the idle connection must go next")
		}
		time.Sleep(grace + 1)
	})
}

func TestAPortWaitsForItsEvictedConnectionsButNotForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(chart)
		first, second := dial(p, Envoy, "10.0.0.1", "").Hold(), dial(p, Envoy, "10.0.0.1", "").Hold()
		first.Set(40 * mib)
		grown := make(chan error, 1)
		go func() { grown <- second.Set(20 * mib) }()
		time.Sleep(time.Minute)
		if len(grown) > 0 || !errors.Is(first.Set(40*mib), ErrEvicted) {
			t.Fatal("the second may grow only when the first has let go")
		}
		probe := dial(p, HTTP, "10.0.0.1", "").Hold()
		if err := probe.Set(mib); err != nil {
			t.Error(err)
		}
		newcomer := dial(p, Envoy, "10.0.0.1", "").Hold()
		if err := newcomer.Set(small); err != nil {
			t.Error(err)
		}
		first.Set(0)
		if err := <-grown; err != nil {
			t.Error(err)
		}
	})
}

func TestInputCountsUntilItIsConsumed(t *testing.T) {
	p := New(chart)
	near, far := net.Pipe()
	c := p.Admit(far, HTTP)
	c.MeterInput(16, mib)
	want := func(when string, bytes int64) {
		t.Helper()
		if got := p.Stats().Bytes - Base; got != bytes {
			t.Errorf("%s: %d bytes, want %d", when, got, bytes)
		}
	}
	go near.Write(make([]byte, mib))
	io.ReadFull(c, make([]byte, 16<<10))
	want("after a read", 256<<10)
	for range 32 {
		c.Consume(16)
	}
	want("after small requests", 240<<10)
	io.ReadFull(c, make([]byte, 512<<10))
	want("after much input", mib)
	c.Close()
	want("after Close", -Base)
}

func TestNothingIsLeftAfterAnyHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := chart
		cfg.Max = 20
		p := New(cfg)
		for seed := range uint64(500) {
			go func() {
				r := rand.New(rand.NewPCG(seed, 0))
				time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
				c := dial(p, Port(r.IntN(3)), fmt.Sprint("10.0.0.", r.IntN(3)), "")
				hold := c.Hold()
				defer hold.Set(0)
				defer c.Close()
				for hold.Set(r.IntN(8*mib)) == nil && r.IntN(10) > 0 {
					c.Identify(fmt.Sprint(r.IntN(3)))
					c.AddFixed(tlsBytes)
					time.Sleep(time.Duration(r.IntN(50)) * time.Millisecond)
				}
			}()
		}
		time.Sleep(time.Hour)
		s := p.Stats()
		expect.Equal(t, "bytes", s.Bytes, 0)
		expect.Equal(t, "open connections", s.Open, 0)
		expect.Equal(t, "closing connections", p.closing, [ports]usage{})
		expect.Equal(t, "some were evicted for memory", s.EvictedForMemory > 0, true)
		expect.Equal(t, "callers left", len(p.callers[HTTP])+len(p.callers[Envoy])+len(p.callers[Cluster]), 0)
	})
}

func TestAListenerWaitsWhileManyEvictedConnectionsAreOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := chart
		cfg.Max = 1
		p, began := New(cfg), time.Now()
		for range 10 {
			dial(p, HTTP, "10.0.0.1", "")
		}
		if waited := time.Since(began); waited != grace {
			t.Errorf("the listener has waited for %v, want %v", waited, grace)
		}
		time.Sleep(grace + 1)
	})
}

func TestAnEvictionInterruptsAReadAndLetsAnErrorOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := New(chart), time.Now()
		near, far := net.Pipe()
		c := p.Admit(far, HTTP)
		go io.Copy(io.Discard, near)
		time.AfterFunc(time.Second, func() { c.AddFixed(100 * mib) })
		c.SetReadDeadline(began.Add(time.Minute))
		if c.Read(make([]byte, 1)); time.Since(began) != time.Second {
			t.Errorf("the read has ended after %v", time.Since(began))
		}
		if _, err := c.Write([]byte("full")); err != nil {
			t.Error(err)
		}
		c.Close()
		time.Sleep(grace + 1)
	})
}

func TestAWaitForCapacityEndsWithItsConnection(t *testing.T) {
	for name, end := range map[string]func(*Conn){
		"a close":     func(c *Conn) { c.Close() },
		"an eviction": func(c *Conn) { c.AddFixed(100 * mib) },
	} {
		synctest.Test(t, func(t *testing.T) {
			p := New(chart)
			first, c := dial(p, Envoy, "10.0.0.1", "").Hold(), dial(p, Envoy, "10.0.0.1", "")
			first.Set(100 * mib)
			grown := make(chan error, 1)
			go func() {
				second := c.Hold()
				grown <- second.Set(mib)
			}()
			time.Sleep(time.Minute)
			end(c)
			if synctest.Wait(); len(grown) == 0 {
				t.Errorf("the wait outlasts %s", name)
			}
			first.Set(0)
			time.Sleep(grace + 1)
		})
	}
}

func TestAddressesAreCountedByNetworkAndThenForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := New(Config{Max: 3, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		for i := range 5 {
			dial(p, HTTP, fmt.Sprint("2001:db8::", i+1), "")
		}
		dial(p, HTTP, "2001:db8:1::1", "").Close()
		if n := len(p.callers[HTTP][""].addresses); n != 1 {
			t.Errorf("%d addresses are kept, want 1", n)
		}
		time.Sleep(grace)
		synctest.Wait()
		expect.Equal(t, "warnings in one second", strings.Count(log.String(), "\n"), 1)
	})
}
