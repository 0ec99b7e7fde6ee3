package testnode

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// DNS is a name server for Config.Resolver. Like a headless Service of Kubernetes, it answers a name with the
// addresses of some hosts, and without any the name does not exist. It is safe for concurrent use.
type DNS struct {
	Hosts func(name string) []int // called for each lookup that does not fail

	failsAfter atomic.Pointer[time.Duration] // nil: it works
}

// Fail makes lookups time out after a delay, until [DNS.Heal]. With a delay of 0, they get an error response.
func (d *DNS) Fail(after time.Duration) { d.failsAfter.Store(&after) }

// Heal lets new lookups succeed.
func (d *DNS) Heal() { d.failsAfter.Store(nil) }

// LookupNetIP returns the addresses of the hosts.
func (d *DNS) LookupNetIP(ctx context.Context, _, name string) (addrs []netip.Addr, _ error) {
	if after := d.failsAfter.Load(); after != nil {
		if *after == 0 {
			return nil, &net.DNSError{Err: "server misbehaving", Name: name, IsTemporary: true}
		}
		select {
		case <-ctx.Done():
		case <-time.After(*after):
		}
		return nil, &net.DNSError{Err: "i/o timeout", Name: name, IsTimeout: true}
	}
	for _, host := range d.Hosts(name) {
		addrs = append(addrs, netip.MustParseAddrPort(Addr(host)).Addr())
	}
	if len(addrs) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return addrs, nil
}

// LookupSRV is not supported.
func (*DNS) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errors.ErrUnsupported
}
