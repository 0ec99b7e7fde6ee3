package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This file has the cluster and the users of traffic_overload_test.go.

var testbedLimits = []jatah.Limit{
	{Name: "api", Rate: jatah.PerMinute(100), Mode: jatah.Hybrid},
	{Name: "daily", Rate: jatah.PerDay(10000), Algorithm: jatah.FixedWindow, Mode: jatah.Strict}, // loads the owners
	{Name: "exact", Rate: jatah.PerDay(10000), Fallback: jatah.FallbackWait},
	{Name: "login", Rate: jatah.PerHour(40)},
	{Name: "site", Rate: jatah.PerDay(10_000_000)},
	{Name: "customer", Rate: jatah.PerDay(10000), Parent: "site"},
}

// A testbed is a cluster whose stateful nodes can be given a finite capacity. Users call its last testbedInstances
// nodes.
type testbed struct {
	*testnode.Cluster
	size, stateful int
	capacity       atomic.Pointer[capacity] // nil: unlimited
	load           testnode.Load

	mu       sync.Mutex
	admitted map[string]int64 // by key of the limit "daily"
}

const testbedInstances = 6

// A topology is the number of nodes of a testbed, and how many of them are stateful.
type topology struct{ size, stateful int }

var (
	withServers = topology{3 + testbedInstances, 3}
	equalPeers  = topology{testbedInstances, testbedInstances}
)

func (t topology) String() string { return fmt.Sprintf("%d of %d stateful", t.stateful, t.size) }

// capacity is what one stateful node can receive.
type capacity struct {
	perSecond int           // packets with one request each
	queue     time.Duration // a datagram that would wait for longer is dropped
}

// cost returns the time that some packets need. A packet with one request has about 150 bytes, and half of its cost
// does not depend on its size. So batching helps, but it does not make requests free.
func (c *capacity) cost(packets, size int) time.Duration {
	return time.Second * time.Duration(150*packets+size) / time.Duration(300*c.perSecond)
}

// burst returns how much work a node that has been idle does at once, as under a CPU quota.
//
// Capacities are tiny to keep the tests cheap, so two packets can cost as much as the shortest retransmission timeout.
// Without a burst, a few that arrive together would all be retransmitted, and could overload a mostly idle node.
func (c *capacity) burst() time.Duration { return 20 * time.Second / time.Duration(c.perSecond) }

// queuedTransport holds back datagrams and the input of accepted streams, until the node would have had time for them.
type queuedTransport struct {
	*simnet.Transport
	capacity *atomic.Pointer[capacity]
	packets  chan *memberlist.Packet
	streams  chan net.Conn

	mu     sync.Mutex
	idleAt time.Time
}

func (q *queuedTransport) PacketCh() <-chan *memberlist.Packet { return q.packets }
func (q *queuedTransport) StreamCh() <-chan net.Conn           { return q.streams }

// work gives the node more to do, and returns the time until it has done everything.
func (q *queuedTransport) work(c *capacity, packets, size int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	wait := max(-c.burst(), time.Until(q.idleAt)) + c.cost(packets, size)
	q.idleAt = time.Now().Add(wait)
	return max(0, wait)
}

func (q *queuedTransport) run(ctx context.Context) {
	for {
		select {
		case packet := <-q.Transport.PacketCh():
			q.receive(packet)
		case conn := <-q.Transport.StreamCh():
			q.streams <- queuedStream{conn, q}
		case <-ctx.Done():
			return
		}
	}
}

// urgentPrefix begins the datagrams of leases. A real node handles them ahead of its queue.
const urgentPrefix = 0xb7

func (q *queuedTransport) receive(packet *memberlist.Packet) {
	deliver := func() {
		select {
		case q.packets <- packet:
		default: // the node has stopped
		}
	}
	if c := q.capacity.Load(); c == nil || packet.Buf[0] == urgentPrefix {
		deliver()
	} else if q.work(c, 0, 0) < c.queue {
		time.AfterFunc(q.work(c, 1, len(packet.Buf)), deliver)
	}
}

// A queuedStream takes turns with the node's other input. Unlike a socket for datagrams, it drops nothing and lets
// nothing overtake, so its backlog grows until the sender slows down.
type queuedStream struct {
	net.Conn
	node *queuedTransport
}

// tlsRecord begins each write of an instance, which costs as much as a datagram.
var tlsRecord = []byte{23, 3, 3}

func (s queuedStream) Read(b []byte) (int, error) {
	const turn = 256 // bytes
	n, err := s.Conn.Read(b[:min(len(b), turn)])
	if c := s.node.capacity.Load(); c != nil && n > 0 {
		time.Sleep(s.node.work(c, bytes.Count(b[:n], tlsRecord), n))
	}
	return n, err
}

// inTestbed runs a story in virtual time. prepare may change the network before any node starts.
func inTestbed(t *testing.T, shape topology, story func(*testbed), prepare ...func(*testbed)) {
	scale.SkipIfShort(t)
	simulate(t, func(t *testing.T) {
		b := &testbed{Cluster: testnode.NewCluster(t, scale.FirstSeed()), size: shape.size, stateful: shape.stateful,
			admitted: map[string]int64{}}
		b.SetDelay(250*time.Microsecond, 500*time.Microsecond)
		for _, change := range prepare {
			change(b)
		}
		b.Configure, b.Gap = b.configure, 137*time.Millisecond
		b.Add(b.size, testnode.Config{})
		b.Configure = nil
		time.Sleep(3 * time.Second)
		story(b)
	})
}

func (b *testbed) configure(host int, cfg *testnode.Config) {
	if host > b.stateful {
		cfg.Servers = testnode.Addrs(3)
		return
	}
	queued := &queuedTransport{Transport: testnode.Transport(b.T, b.Net, testnode.Addr(host)), capacity: &b.capacity,
		packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 4096)}
	go queued.run(b.T.Context())
	*cfg = testnode.Config{Limits: testbedLimits, Profile: "lan", Join: testnode.Addrs(3), Transport: queued}
}

// instance returns the host of the i-th instance, from 0.
func (b *testbed) instance(i int) int { return b.size - testbedInstances + 1 + i%testbedInstances }

// servers calls do with the addresses of the first n hosts.
func (b *testbed) servers(n int, do func(address string)) {
	for host := 1; host <= n; host++ {
		do(testnode.Addr(host))
	}
}

// take records a take that has no deadline.
func (b *testbed) take(host int, limit, key string, cost int64) jatah.Decision {
	d := b.load.Do(func() jatah.Decision { return b.Limiter(host, limit).Take(context.Background(), key, cost) })
	if d.OK && limit == "daily" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.admitted[key] += cost
	}
	return d
}

// offer sends takes of many users, who stay far below their limits and the nodes' shares, until stop is called.
func (b *testbed) offer(limit string, perSecond, users int) (stop func()) {
	return b.arrive(perSecond, users, func(host int, user string) { b.take(host, limit, user, 1) })
}

// arrive lets random users call random instances, until stop is called. stop waits for the calls.
func (b *testbed) arrive(perSecond, users int, call func(host int, user string)) (stop func()) {
	r := rand.New(rand.NewPCG(scale.FirstSeed(), uint64(perSecond)))
	return b.Arrive(func() (func(), time.Duration) {
		host, user := b.instance(r.IntN(testbedInstances)), fmt.Sprint("user", r.IntN(users))
		return func() { call(host, user) }, testnode.Poisson(r, float64(perSecond))
	})
}

// A phase describes the calls that have ended in a period.
type phase struct {
	packets         float64 // sent by each instance, in a second
	fallback        float64 // percent of the calls
	median, longest time.Duration
}

// measure describes the calls that end while run runs. None of them may be denied.
func (b *testbed) measure(name string, run func()) (p phase) {
	b.T.Helper()
	began, sent := time.Now(), b.packetsSent()
	run()
	p.packets = float64(b.packetsSent()-sent) / testbedInstances / time.Since(began).Seconds()
	calls := b.load.Flush()
	p.fallback, p.median, p.longest = calls.Percent(calls.ByFallback()), calls.Median(), calls.Longest()
	b.T.Logf("%-9s %4.0f packets/s, %5.1f%% by fallback, median %v, longest %v", name, p.packets, p.fallback,
		p.median.Round(time.Millisecond), p.longest.Round(time.Millisecond))
	expect.Equal(b.T, name+": calls denied", calls.Denied(), 0)
	return p
}

func (b *testbed) measureFor(name string, d time.Duration) phase {
	b.T.Helper()
	return b.measure(name, func() { time.Sleep(d) })
}

func (b *testbed) packetsSent() (sum uint64) {
	for i := range testbedInstances {
		for to := 1; to <= b.size; to++ {
			sum += b.Net.LinkStats(testnode.Addr(b.instance(i)), testnode.Addr(to)).Packets
		}
	}
	return sum
}

// recovers checks that the testbed is as healthy as before within a time. It then stops the users, and checks that the
// owners have counted each daily token exactly once.
func (b *testbed) recovers(within time.Duration, healthy phase, stops ...func()) {
	b.T.Helper()
	b.measureFor("recovery", within)
	after := b.measureFor("after", 2*time.Second)
	expect.Equal(b.T, "percent by fallback afterwards", after.fallback, 0)
	expect.InRange(b.T, "packets/s afterwards", after.packets, 0, 1.5*healthy.packets)
	expect.InRange(b.T, "longest take afterwards", after.longest, 0, 50*time.Millisecond)
	for _, stop := range stops {
		stop()
	}
	b.capacity.Store(nil)
	time.Sleep(time.Second)
	for key, tokens := range b.admitted {
		expect.Equal(b.T, "daily tokens of "+key, limittest.Peek(b.T, b.Limiter(1, "daily"), key).Spent,
			tokens)
	}
}
