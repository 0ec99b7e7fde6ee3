package client

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	// lookupTimeout leaves the resolver time for its other name servers. It usually waits 5 s for each one.
	lookupTimeout = 30 * time.Second
	// maxHosts bounds the remembered names, because a redirect can lead to any.
	maxHosts = 1024
)

// hostLookup is the latest lookup of a name.
type hostLookup struct {
	before []string      // from the last lookup that succeeded before this one
	done   chan struct{} // closed when the fields below are set
	ips    []string      // equal to before if the lookup has failed
	err    error
}

// resolve returns the addresses of a host. If DNS fails or is slow, it returns the last known ones, because the nodes
// are probably still there.
func (d *dialer) resolve(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	l := d.startLookup(host)
	var slow <-chan time.Time
	if len(l.before) > 0 {
		slow = time.After(d.timeout / 5)
	}
	select {
	case <-l.done:
		if len(l.ips) == 0 {
			return nil, l.err
		}
		return l.ips, nil
	case <-slow:
		return l.before, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "no response yet", IsTimeout: true, UnwrapErr: ctx.Err()}
	}
}

// startLookup returns the running lookup of a host, or starts one. A lookup outlives the dial that started it, which
// gives up long before the resolver would ask a second name server.
func (d *dialer) startLookup(host string) *hostLookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	var known []string
	if last := d.hosts[host]; last != nil {
		if !chans.Closed(last.done) {
			return last
		}
		known = last.ips
	}
	if d.hosts == nil || len(d.hosts) >= maxHosts {
		d.hosts = map[string]*hostLookup{}
	}
	l := &hostLookup{before: known, done: make(chan struct{})}
	d.hosts[host] = l
	go func() {
		defer close(l.done)
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		if l.ips, l.err = d.lookup(ctx, host); l.err != nil {
			l.ips = known
		}
	}()
	return l
}
