package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/testkit/facts"
)

// nameServer gives the addresses of all hosts of a bubble, from a time on.
type nameServer struct {
	b    *bubble
	from time.Duration
}

func (s nameServer) LookupNetIP(_ context.Context, _, name string) (addrs []netip.Addr, err error) {
	if s.b.now() < s.from {
		return nil, &net.DNSError{Err: "server misbehaving", Name: name, IsTemporary: true}
	}
	for _, h := range s.b.hosts {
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
		h.b.problem("%s answers %+v, want unavailable", h.name, d)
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
				inBubble(t, 1, slow(10, jatah.Auto, fb), 12, func(b *bubble) {
					b.tune = func(cfg *jatah.Config) {
						cfg.Join, cfg.Resolver = []string{"jatah.test:7946"}, nameServer{b, c.resolves}
					}
					b.add(3)
					atOnce(b.hosts[:c.unresponsive], (*host).die)
					atOnce(b.hosts[c.unresponsive:], b.boot)
					time.Sleep(c.resolves - b.now())
					atOnce(b.up(), (*host).wantUnavailable)
					b.leased(c.resolves+2*time.Second-b.now(), b.up()...)
					b.use(10)
					b.drain(10, 10)
				})
			})
		}
	}
}

// With Expect a minority founds no cluster, however long it waits: neither at the start nor behind a partition.
func TestOnlyMostOfTheExpectedFoundACluster(t *testing.T) {
	inBubble(t, 1, slow(10, jatah.Strict, jatah.FallbackWait), 12, func(b *bubble) {
		b.tune = func(c *jatah.Config) { c.Expect, c.Grace = 3, 2*time.Second }
		b.add(3)
		first := b.hosts[0]
		first.open()
		time.Sleep(6 * time.Second)
		first.wantUnavailable()
		if err := first.node().Ready(); !errors.Is(err, errs.ErrNotReady) || !facts.In(err.Error(), "1 of ... 3") {
			t.Errorf("one of three says %v", err)
		}
		for _, h := range b.hosts[1:] {
			h.open()
			b.leased(2*time.Second, b.up()...)
		}
		b.use(4)
		time.Sleep(time.Second)
		b.partition(b.hosts[:1], b.hosts[1:])
		time.Sleep(8 * time.Second)
		first.wantUnavailable()
		b.drain(10, 10)
		b.heal()
		b.leased(5*time.Second, b.hosts...)
		b.drain(10, 10)
	})
}
