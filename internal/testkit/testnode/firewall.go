package testnode

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/simnet"
)

// Rules say what a [Firewall] stops. Each is optional, and gets the addresses of hosts.
type Rules struct {
	DropsUDP     func(from, to string, packet []byte) bool
	FailsDial    func(from, to string) error // a result of nil lets the dial pass
	BreaksTunnel func(from string) bool      // the connection then ends at its TLS handshake
}

// A Firewall filters what the hosts of a [Cluster] send. It is safe for concurrent use.
type Firewall struct {
	rules atomic.Pointer[Rules]

	mu      sync.Mutex
	streams []net.Conn
}

// NewFirewall puts a firewall in front of the nodes that start from now on, unless they have a Config.Transport.
func (c *Cluster) NewFirewall(rules Rules) *Firewall {
	c.firewall = new(Firewall)
	c.firewall.Set(rules)
	return c.firewall
}

// Set replaces all rules. Open streams stay open.
func (w *Firewall) Set(rules Rules) { w.rules.Store(&rules) }

// CloseStreams closes all streams, as the restart of a proxy does.
func (w *Firewall) CloseStreams() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conn := range w.streams {
		_ = conn.Close() // its node may have closed it already
	}
	w.streams = nil
}

// Guard returns a transport behind the firewall. If w is nil, that is the transport itself.
func (w *Firewall) Guard(t *simnet.Transport) memberlist.Transport {
	if w == nil {
		return t
	}
	return guarded{t, t.Addr(), w}
}

type guarded struct {
	memberlist.Transport
	addr     string
	firewall *Firewall
}

func (g guarded) WriteTo(b []byte, to string) (time.Time, error) {
	if drops := g.firewall.rules.Load().DropsUDP; drops != nil && drops(g.addr, to, b) {
		return time.Now(), nil
	}
	return g.Transport.WriteTo(b, to)
}

func (g guarded) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	w, rules := g.firewall, g.firewall.rules.Load()
	if rules.FailsDial != nil {
		if err := rules.FailsDial(g.addr, to); err != nil {
			return nil, err
		}
	}
	conn, err := g.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	if rules.BreaksTunnel != nil && rules.BreaksTunnel(g.addr) {
		conn = withoutTLS{conn}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams = append(w.streams, conn)
	return conn, nil
}

type withoutTLS struct{ net.Conn }

func (c withoutTLS) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte("\x16\x03\x01")) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}
