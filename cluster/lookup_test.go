package cluster

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// slowDNS gives every name the address of host 1, or fails, after a delay.
type slowDNS struct {
	Resolver
	seconds, running atomic.Int32
	fails            atomic.Bool
}

func (d *slowDNS) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	d.running.Add(1)
	defer d.running.Add(-1)
	select {
	case <-time.After(time.Duration(d.seconds.Load()) * time.Second):
		if !d.fails.Load() {
			return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
		}
	case <-ctx.Done():
	}
	return nil, &net.DNSError{IsTemporary: true}
}

func TestTheSecondNameServerIsAsked(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		dns := &slowDNS{}
		dns.seconds.Store(5)
		n1 := w.start(1, Config{Name: "n1", Advertise: "jatah", Resolver: dns, Logger: quiet()})
		for i, cfg := range []Config{{Name: "n2", Join: []string{"jatah"}}, {Name: "s3", Servers: []string{"jatah"}}} {
			cfg.Resolver, cfg.Logger = dns, quiet()
			began := time.Now()
			w.start(2+i, cfg)
			expect.InRange(t, "time of the start", time.Since(began), 0, joinTimeout+stragglerWait)
		}
		w.awaitMembers(4*time.Second, "n1 n2 s3", n1)
	})
}

func TestLookupsThatHangAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		dns := &slowDNS{}
		dns.seconds.Store(3600)
		w.start(2, Config{Name: "n2", Join: []string{"jatah"}, Resolver: dns, Logger: quiet()})
		time.Sleep(lookupTimeout)
		expect.InRange(t, "running lookups", dns.running.Load(), 1, 20)
	})
}

func TestAnInstanceRemembersItsServersWhileDNSIsDown(t *testing.T) {
	for _, seconds := range []int32{0, 3600} {
		inBubble(t, func(_ *testing.T, w *world) {
			dns := &slowDNS{}
			n1 := w.start(1, w.joining("n1"))
			w.start(2, Config{Name: "s2", Servers: []string{"jatah"}, Resolver: dns, Logger: quiet()})
			dns.fails.Store(true)
			dns.seconds.Store(seconds)
			w.crash(n1)
			w.awaitMembers(time.Second, "n1 s2", w.start(1, w.joining("n1")))
		})
	}
}
