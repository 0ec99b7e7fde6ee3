package clustertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// nameServer gives the addresses of all hosts of a cluster, from a time on.
type nameServer struct {
	cc   *checkedCluster
	from time.Duration
}

func (s nameServer) LookupNetIP(_ context.Context, _, name string) (addrs []netip.Addr, err error) {
	if s.cc.now() < s.from {
		return nil, &net.DNSError{Err: "server misbehaving", Name: name, IsTemporary: true}
	}
	for _, h := range s.cc.hosts {
		addrs = append(addrs, netip.MustParseAddrPort(h.addr).Addr())
	}
	return addrs, nil
}

func (nameServer) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errors.ErrUnsupported
}

// wantUnavailable checks that a node neither admits nor denies.
func (h *host) wantUnavailable() {
	if d := h.take("early", 1); d.OK || !errors.Is(d.Err, jatah.ErrUnavailable) {
		h.cc.problem("%s answers %+v, want unavailable", h.name, d)
	}
}

// A new cluster is ready in two seconds. Until then requests are unavailable. Then every key is full, once.
func TestANewClusterIsReadyAndFull(t *testing.T) {
	for _, c := range []struct {
		name         string
		unresponsive int
		resolves     time.Duration
	}{
		{name: "three nodes"},
		{name: "one unresponsive host", unresponsive: 1},
		{name: "late name server", resolves: 7 * time.Second},
	} {
		for _, fb := range fallbacks {
			t.Run(fmt.Sprint(c.name, ", ", fb), func(t *testing.T) {
				inCluster(t, 1, slow(10, jatah.Auto, fb), 12, func(cc *checkedCluster) {
					cc.tune = func(cfg *jatah.Config) {
						cfg.Join, cfg.Resolver = []string{"jatah.test:7946"}, nameServer{cc, c.resolves}
					}
					cc.add(3)
					atOnce(cc.hosts[:c.unresponsive], (*host).die)
					atOnce(cc.hosts[c.unresponsive:], cc.boot)
					time.Sleep(c.resolves - cc.now())
					atOnce(cc.up(), (*host).wantUnavailable)
					cc.leased(c.resolves+2*time.Second-cc.now(), cc.up()...)
					cc.use(10)
					cc.drain(10, 10)
				})
			})
		}
	}
}

// With Expect a minority founds no cluster, however long it waits: neither at the start nor behind a partition.
func TestOnlyMostOfTheExpectedFoundACluster(t *testing.T) {
	inCluster(t, 1, slow(10, jatah.Strict, jatah.FallbackWait), 12, func(cc *checkedCluster) {
		cc.tune = func(c *jatah.Config) { c.Expect, c.Grace = 3, 2*time.Second }
		cc.add(3)
		first := cc.hosts[0]
		first.open()
		time.Sleep(6 * time.Second)
		first.wantUnavailable()
		expect.ErrorSays(t, "Ready at one of three", first.node().Ready(), nodeerr.ErrNotReady, "1 of ... 3")
		for _, h := range cc.hosts[1:] {
			h.open()
			cc.leased(2*time.Second, cc.up()...)
		}
		cc.use(4)
		time.Sleep(time.Second)
		cc.partition(cc.hosts[:1], cc.hosts[1:])
		time.Sleep(8 * time.Second)
		first.wantUnavailable()
		cc.drain(10, 10)
		cc.heal()
		cc.leased(5*time.Second, cc.hosts...)
		cc.drain(10, 10)
	})
}

// Nodes that meet over TCP say why their packets are lost, and bootstrap no separate clusters, even after Grace.
func TestDroppedPacketsAreReported(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		stateful, ready int
		stagger         time.Duration
		size            int64
		cause           string
	}{
		"three nodes":      {stateful: 3, cause: "not over UDP"},
		"two nodes":        {stateful: 2, cause: "not over UDP"},
		"one starts first": {stateful: 2, ready: 1, stagger: 4 * time.Second, cause: "not over UDP"},
		"small MTU":        {stateful: 3, ready: 3, size: 1399, cause: "packet_size"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, logs := testnode.NewCluster(t, 1), make([]testlog.Log, tc.stateful)
				var size atomic.Int64
				size.Store(tc.size)
				var starts sync.WaitGroup
				tooLarge := func(_ string, packet []byte) bool { return int64(len(packet)) > size.Load() }
				for i := range logs {
					sieve := &packetSieve{Transport: testnode.Transport(t, c.Net, testnode.Addr(i+1))}
					sieve.drop.Store(&tooLarge)
					cfg := jatah.Config{Join: []string{testnode.Addr(1), testnode.Addr(2)}, Grace: 5 * time.Second,
						Logger: logs[i].Logger(), Transport: sieve}
					starts.Go(func() {
						if _, err := c.TryOpen(i+1, cfg); err != nil {
							t.Error(err)
						}
					})
					time.Sleep(tc.stagger)
				}
				starts.Wait()
				time.Sleep(25 * time.Second)
				for i, node := range c.Nodes() {
					if got := logs[i].String(); !strings.Contains(got, tc.cause) {
						t.Errorf("%s logged:\n%swant %q", node.Name(), got, tc.cause)
					}
					err, waits := node.Ready(), logs[i].Count(slog.LevelInfo, "waited", "reason")
					if i < tc.ready {
						if !nodeerr.Decides(err) {
							t.Errorf("%s: Ready() = %v, want a node that decides", node.Name(), err)
						}
					} else if !strings.Contains(fmt.Sprint(err), tc.cause) || waits != 3 {
						t.Errorf("%s: Ready() = %v, logged %d times; want %q, 3 times", node.Name(), err, waits, tc.cause)
					}
				}
				size.Store(1400)
				time.Sleep(5 * time.Second)
				for _, node := range c.Nodes() {
					if got := node.Inspect().Info().K; got != len(logs) {
						t.Errorf("%s has %d members after the repair, want %d", node.Name(), got, len(logs))
					}
				}
			})
		})
	}
}
