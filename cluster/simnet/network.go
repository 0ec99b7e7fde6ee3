package simnet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Match these errors with errors.Is. Connections fail as in package net: a timeout is a net.Error, a refused connection
// is syscall.ECONNREFUSED, and a reset is syscall.ECONNRESET.
var (
	// ErrAddress means that an address is not IP:port with a port above 0.
	ErrAddress = errors.New("simnet: bad address")
	// ErrInUse means that a transport with this address is still open.
	ErrInUse = errors.New("simnet: address in use")
	// ErrConditions means that a probability is outside 0 to 1, or a range of delays is negative or reversed.
	ErrConditions = errors.New("simnet: bad conditions")
	// ErrTooLong means that a packet does not fit into a UDP datagram.
	ErrTooLong = errors.New("simnet: packet too long")
	// ErrClosed means that the transport was shut down or has crashed, or that its network was closed.
	ErrClosed = errors.New("simnet: closed")
)

// DefaultDelay is the one-way delay of a new network. It is typical for one data center.
const DefaultDelay = 200 * time.Microsecond

// Conditions are the loss and delay of a link. With the zero value, nothing is lost and everything arrives at once.
type Conditions struct {
	// Loss is the probability, 0 to 1, that a packet is lost. As in TCP, a lost stream segment is retransmitted after
	// 200 ms, then 400 ms, and so on. A Loss of 1 stalls streams.
	Loss float64
	// Duplicate is the probability, 0 to 1, that a packet arrives a second time, with an independent delay.
	Duplicate float64
	// DelayMin and DelayMax bound the one-way delay, which is uniformly distributed. Packets with different delays are
	// reordered, but the bytes of a stream stay in order.
	DelayMin, DelayMax time.Duration
	// Straggle is the probability, 0 to 1, that a packet gets an extra delay from StraggleMin to StraggleMax. Many
	// later packets then overtake it.
	Straggle                 float64
	StraggleMin, StraggleMax time.Duration
}

func (c Conditions) validate() error {
	for _, p := range []struct {
		name string
		v    float64
	}{{"Loss", c.Loss}, {"Duplicate", c.Duplicate}, {"Straggle", c.Straggle}} {
		if !(p.v >= 0 && p.v <= 1) {
			return fmt.Errorf("%w: %s %v, want a probability of 0 to 1", ErrConditions, p.name, p.v)
		}
	}
	if c.DelayMin < 0 || c.DelayMax < c.DelayMin {
		return fmt.Errorf("%w: delay from %v to %v, want 0 <= min <= max", ErrConditions, c.DelayMin, c.DelayMax)
	}
	if c.StraggleMin < 0 || c.StraggleMax < c.StraggleMin {
		return fmt.Errorf("%w: stragglers from %v to %v, want 0 <= min <= max",
			ErrConditions, c.StraggleMin, c.StraggleMax)
	}
	return nil
}

// Network is a set of hosts and the links between them. Create it with [New], inside the synctest bubble that uses it.
// It is safe for concurrent use, and must not be copied.
//
// Addresses look like "10.0.0.1:7946". A fault may name an address without a transport. It then applies to the next
// host that takes the address.
type Network struct {
	seed  uint64
	epoch time.Time

	// mu guards everything and is never held during a wait. A goroutine that waits for a mutex stops a bubble's clock.
	mu        sync.Mutex
	hosts     map[string]*Transport
	links     map[Link]*link
	defaults  Conditions
	isolated  map[string]bool
	pipes     map[*pipe]struct{} // directions of open streams
	queue     queue
	timer     *time.Timer
	timerAt   time.Duration // when timer fires, since epoch; idle if it does not
	ports     int           // the last ephemeral port allocated
	scheduled uint64        // counts the events
	closed    bool
}

// New makes a network without hosts or faults. Every link has [DefaultDelay]. With the same seed and conditions, the
// n-th packet of a link has the same fate in every run.
func New(seed uint64) *Network {
	return &Network{
		seed:     seed,
		epoch:    time.Now(),
		hosts:    make(map[string]*Transport),
		links:    make(map[Link]*link),
		defaults: Conditions{DelayMin: DefaultDelay, DelayMax: DefaultDelay},
		isolated: make(map[string]bool),
		pipes:    make(map[*pipe]struct{}),
		timerAt:  idle,
		ports:    firstEphemeralPort,
	}
}

// Transport puts a host on the network. The address is free again after the transport's Shutdown or [Network.Crash].
// Packets in flight then reach the next host at that address.
func (n *Network) Transport(addr string) (*Transport, error) {
	ap, err := parse(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, fmt.Errorf("%w: the network; make a new one", ErrClosed)
	}
	if n.hosts[ap.String()] != nil {
		return nil, fmt.Errorf("%w: %s, shut its transport down or crash it first", ErrInUse, ap)
	}
	t := newTransport(n, ap)
	n.hosts[t.addr] = t
	return t, nil
}

// Set changes the conditions of all links from the next packet on. Links configured with [Network.SetLink] keep their
// own conditions.
func (n *Network) Set(c Conditions) error {
	if err := c.validate(); err != nil {
		return err
	}
	n.change(func() { n.defaults = c })
	return nil
}

// SetLink sets the conditions of one direction. The opposite direction does not change.
func (n *Network) SetLink(from, to string, c Conditions) error {
	if err := c.validate(); err != nil {
		return err
	}
	n.change(func() { n.link(from, to).own = &c })
	return nil
}

// UnsetLink undoes SetLink: the link has the network's conditions again.
func (n *Network) UnsetLink(from, to string) { n.change(func() { n.link(from, to).own = nil }) }

// change changes the links, and resumes the streams that can now go on.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for p := range n.pipes {
		n.advance(p)
		p.wake() // A writer may be waiting for the path too.
	}
}

// Cut drops all packets in one direction, including those in flight, until [Network.Mend] or [Network.Heal]. Packets in
// the opposite direction pass. Streams stall in both directions, because acknowledgements are lost. New streams cannot
// connect.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).cut = true
}

// Mend undoes a Cut of the same direction.
func (n *Network) Mend(from, to string) { n.change(func() { n.link(from, to).cut = false }) }

// Partition cuts both directions between all addresses of different groups. Links that are already cut stay cut. An
// address in no group keeps all its links.
func (n *Network) Partition(groups ...[]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, group := range groups {
		for _, other := range groups[i+1:] {
			for _, a := range group {
				for _, b := range other {
					n.link(a, b).cut = true
					n.link(b, a).cut = true
				}
			}
		}
	}
}

// Isolate disconnects an address from all others, including those added later.
func (n *Network) Isolate(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated[canonical(addr)] = true
}

// Reconnect undoes Isolate for one address. Links that were cut individually stay cut.
func (n *Network) Reconnect(addr string) { n.change(func() { delete(n.isolated, canonical(addr)) }) }

// Heal undoes every Cut, Partition and Isolate. It does not affect conditions or paused hosts.
func (n *Network) Heal() {
	n.change(func() {
		for _, l := range n.links {
			l.cut = false
		}
		clear(n.isolated)
	})
}

// Pause makes a host look like a stopped process. Packets for it wait in its bounded socket buffer, and its streams
// block. Its goroutines keep running, but the packets that they send are dropped. Pause does nothing if the host is
// missing or already paused.
func (n *Network) Pause(addr string) { n.atHost(addr, func(t *Transport) { t.paused = true }) }

// atHost calls f with the host at an address, if there is one.
func (n *Network) atHost(addr string, f func(*Transport)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if t := n.hosts[canonical(addr)]; t != nil {
		f(t)
	}
}

// Resume ends a Pause, if there is one. The host receives all waiting packets at once.
func (n *Network) Resume(addr string) { n.atHost(addr, (*Transport).resume) }

// Crash makes a host look like a killed process. Its streams are reset, its transport fails, and connections to it are
// refused. Call Isolate first to model a power failure, where nothing responds. The node's goroutines keep running, so
// close the node afterwards. Crash does nothing if the address has no host.
func (n *Network) Crash(addr string) { n.atHost(addr, (*Transport).shutdown) }

// Close crashes all hosts and rejects new ones. It is idempotent and leaves no goroutine behind.
func (n *Network) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for _, t := range n.hosts {
		t.shutdown()
	}
	return nil
}

// linkOpen reports whether packets pass from one address to the other. The lock is held.
func (n *Network) linkOpen(l *link) bool {
	return !l.cut && !n.isolated[l.From] && !n.isolated[l.To]
}

// pathOpen reports whether streams make progress between two addresses: both ways must be open.
func (n *Network) pathOpen(a, b string) bool {
	if a == b {
		return true
	}
	ab, ba := n.link(a, b), n.link(b, a)
	return n.delivers(ab) && n.delivers(ba)
}

// delivers reports whether at least some packets of a link arrive.
func (n *Network) delivers(l *link) bool { return n.linkOpen(l) && n.conditions(l).Loss < 1 }

func (n *Network) conditions(l *link) Conditions {
	if l.own != nil {
		return *l.own
	}
	return n.defaults
}

// link returns the state of one direction, creating it if needed.
func (n *Network) link(from, to string) *link {
	if l := n.links[Link{from, to}]; l != nil {
		return l
	}
	key := Link{canonical(from), canonical(to)}
	l := n.links[key]
	if l == nil {
		// Each link has its own generators, so the scheduler cannot influence which packet is lost. The zero byte
		// separates the names.
		name := xxhash.Sum64String(key.From + "\x00" + key.To)
		l = &link{
			Link:    key,
			packets: rand.New(rand.NewPCG(n.seed, name)),
			stream:  rand.New(rand.NewPCG(n.seed, ^name)),
		}
		n.links[key] = l
	}
	return l
}

func parse(addr string) (netip.AddrPort, error) {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil || ap.Port() == 0 {
		return netip.AddrPort{}, fmt.Errorf("%w: %q, want IP:port such as 10.0.0.1:7946", ErrAddress, addr)
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port()), nil
}

// canonical normalizes an address. An invalid address is returned as is, and matches no host.
func canonical(addr string) string {
	if ap, err := parse(addr); err == nil {
		return ap.String()
	}
	return addr
}
