package rpc

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/roundtrip"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// world is a network in a bubble.
type world struct {
	t   *testing.T
	net *simnet.Network
}

func inBubble(t *testing.T, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		w := &world{t: t, net: simnet.New(scale.FirstSeed())}
		w.set(simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: 400 * time.Microsecond})
		f(t, w)
	})
}

func (w *world) set(c simnet.Conditions) { expect.Equal(w.t, "error of Set", w.net.Set(c), nil) }

func at(i int) string { return fmt.Sprintf("10.0.0.%d:7946", i) }

// node is an endpoint whose directory the test sets.
type node struct {
	*Endpoint
	addr   string
	socket *simnet.Transport
	listed atomic.Pointer[Directory]

	mu       sync.Mutex
	executed map[string]int
	sent     [][]byte // as an eavesdropper records it
}

func (n *node) Directory() *Directory       { return n.listed.Load() }
func (n *node) HasLeft(string, uint64) bool { return false }
func (n *node) NoteNonMember(uint64)        {}

// list replaces the members.
func (n *node) list(members ...*Peer) {
	d := &Directory{Peers: map[uint64]*Peer{}, Members: map[string]*Peer{}, Serving: true}
	for _, p := range members {
		d.Peers[p.proc], d.Members[p.name] = p, p
	}
	n.listed.Store(d)
}

// meet makes other the only member.
func (n *node) meet(other *node) {
	n.list(n.Open(PeerConfig{
		Name: other.cfg.Name, Incarnation: other.cfg.Incarnation, Path: simPath{n, other.addr},
		Timing: Timing{FirstResend: 20 * time.Millisecond, LongestRoundTrip: roundtrip.Longest(false)},
	}))
}

func (n *node) peer(name string) *Peer { return n.Directory().Members[name] }

func (n *node) count(msg []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.executed[string(msg)]++
}

func (n *node) record(packet []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sent = append(n.sent, packet)
}

// replayTo delivers all packets that n has ever sent.
func (n *node) replayTo(other *node) {
	n.mu.Lock()
	recording := slices.Clone(n.sent)
	n.mu.Unlock()
	for _, packet := range recording {
		other.Receive(packet)
	}
	synctest.Wait()
}

// handleRequest does what the first word of the request says.
func (n *node) handleRequest(_ string, msg []byte, reply func([]byte)) {
	n.count(msg)
	switch word, _, _ := strings.Cut(string(msg), " "); word {
	case "never":
	case "slow":
		time.AfterFunc(300*time.Millisecond, func() { reply([]byte(word)) })
	default:
		reply(msg)
	}
}

func (n *node) handleCall(_ context.Context, _ string, req []byte) ([]byte, error) {
	n.count(req)
	return append([]byte("re "), req...), nil
}

// start starts the node n<i>, which knows nobody.
func (w *world) start(i int) *node {
	socket, err := w.net.Transport(at(i))
	expect.Equal(w.t, "error of Transport", err, nil)
	n := &node{addr: at(i), socket: socket, executed: map[string]int{}}
	n.list()
	n.Endpoint = New(w.t.Context(), Config{
		Name: fmt.Sprint("n", i), Incarnation: rand.Uint64() | 1<<63, PacketSize: 1400, Membership: n,
		Handlers: Handlers{Request: n.handleRequest, Call: n.handleCall},
		Spawn:    func(f func()) bool { go f(); return true },
		Grid:     clock.NewGrid(),
	})
	go n.readLoop()
	return n
}

func (n *node) readLoop() {
	defer n.socket.Shutdown()
	for {
		select {
		case p := <-n.socket.PacketCh():
			n.Receive(p.Buf)
		case conn := <-n.socket.StreamCh():
			go func() {
				defer conn.Close()
				if b, err := io.ReadAll(conn); err == nil {
					n.ReceiveLarge(b)
				}
			}()
		case <-n.ctx.Done():
			return
		}
	}
}

// pair returns two members that have exchanged a packet, as they do when one joins.
func (w *world) pair() (n1, n2 *node) {
	n1, n2 = w.start(1), w.start(2)
	n1.meet(n2)
	n2.meet(n1)
	n1.peer("n2").Echo(w.t.Context(), 1)
	return n1, n2
}

type simPath struct {
	from *node
	to   string
}

func (p simPath) String() string { return p.to }

func (p simPath) SendPacket(b []byte, _ bool) error {
	p.from.record(bytes.Clone(b))
	_, err := p.from.socket.WriteTo(bytes.Clone(b), p.to)
	return err
}

func (p simPath) SendLarge(head, body []byte) error {
	p.from.record(slices.Concat(head, body))
	conn, err := p.from.socket.DialTimeout(p.to, 5*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(slices.Concat(head, body))
	return err
}
