package testnode

import (
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// BalancerAddr is the address of a [Balancer], for Config.Servers or Config.Join.
const BalancerAddr = "10.9.9.9:7946"

// Balancer is a TCP load balancer in front of some hosts of a [Cluster]. It is safe for concurrent use.
//
// Like a Kubernetes Service, it only rewrites the destination of a dial, so a fault between two hosts still applies to
// their streams. It has no health checks: the test adds and removes backends as late as a real balancer would.
type Balancer struct {
	cluster  *Cluster
	affinity bool

	mu       sync.Mutex // never held while time passes
	random   *rand.Rand
	backends []int // sorted hosts
	streams  []net.Conn
}

// NewBalancer returns a balancer without backends. It picks a random backend for each stream, or with affinity the same
// one for all streams of a host.
func (c *Cluster) NewBalancer(seed uint64, affinity bool) *Balancer {
	return &Balancer{cluster: c, affinity: affinity, random: rand.New(rand.NewPCG(seed, 0))}
}

// Add makes hosts backends.
func (b *Balancer) Add(hosts ...int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends = append(b.backends, hosts...)
	slices.Sort(b.backends)
	b.backends = slices.Compact(b.backends)
}

// Remove sends no new streams to a host. Those that it has stay open.
func (b *Balancer) Remove(host int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends = slices.DeleteFunc(b.backends, func(backend int) bool { return backend == host })
}

// CloseStreams closes all streams, as the restart of a proxy does.
func (b *Balancer) CloseStreams() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, conn := range b.streams {
		_ = conn.Close() // its node may have closed it already
	}
	b.streams = nil
}

// Transport returns the value for Config.Transport of a host that can only dial [BalancerAddr]. The host accepts
// nothing, and the test fails if it sends a datagram or dials another address.
func (b *Balancer) Transport(host int) memberlist.Transport {
	return confined{balanced{Transport(b.cluster.T, b.cluster.Net, Addr(host)), b, host}}
}

// PeerTransport returns the value for Config.Transport of an ordinary host that can also dial [BalancerAddr].
func (b *Balancer) PeerTransport(host int) memberlist.Transport {
	return balanced{Transport(b.cluster.T, b.cluster.Net, Addr(host)), b, host}
}

func (b *Balancer) pick(source int) (backend int, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case len(b.backends) == 0:
		return 0, false
	case b.affinity:
		return b.backends[source%len(b.backends)], true
	default:
		return b.backends[b.random.IntN(len(b.backends))], true
	}
}

type confined struct{ balanced }

func (confined) PacketCh() <-chan *memberlist.Packet { return nil }
func (confined) StreamCh() <-chan net.Conn           { return nil }

func (c confined) WriteTo(_ []byte, to string) (time.Time, error) {
	c.balancer.cluster.T.Errorf("host %d has sent a datagram to %s", c.host, to)
	return time.Now(), syscall.EHOSTUNREACH
}

func (c confined) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	if to != BalancerAddr {
		c.balancer.cluster.T.Errorf("host %d has dialed %s, want only the balancer", c.host, to)
		return nil, syscall.EHOSTUNREACH
	}
	return c.balanced.DialTimeout(to, timeout)
}

type balanced struct {
	memberlist.Transport
	balancer *Balancer
	host     int
}

func (c balanced) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	if to != BalancerAddr {
		return c.Transport.DialTimeout(to, timeout)
	}
	b := c.balancer
	backend, ok := b.pick(c.host)
	if !ok {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := c.Transport.DialTimeout(Addr(backend), timeout)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.streams = append(b.streams, conn)
	return conn, nil
}
