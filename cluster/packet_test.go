package cluster

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// listener is a cluster of incarnation 1 that knows the process of incarnation 1<<40. It has no network.
func listener(ev Events) *Cluster {
	c := &Cluster{events: ev, inc: 1, space: 1000, closed: true}
	p := &peer{name: "n2", out: &batcher{space: c.space, write: func(*packet) {}}}
	c.snap.Store(&snapshot{byName: map[string]*peer{"n2": p}, byProc: map[uint64]*peer{process(1 << 40): p}})
	c.ready.Store(true)
	return c
}

// No packet causes a panic or makes a request run twice.
func FuzzPacket(f *testing.F) {
	for k := range kindEnd {
		f.Add(newPacket(1<<40, 1, frame{k, 9, []byte{byte(kindRequest), 0, 1, 'x'}}).Bytes())
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		ran := map[uint64]bool{}
		c := listener(Events{})
		c.events.Request = func(_ string, msg []byte, reply func([]byte)) {
			var sum uint64 // changes with each new request
			for _, slot := range c.others()[0].replies.slots {
				sum += mix(slot.id)
			}
			if ran[sum] {
				t.Errorf("%q runs again", msg)
			}
			ran[sum] = true
			reply(msg)
		}
		c.receive(in)
		c.receive(in)
	})
}

func TestPacketsThatAreDropped(t *testing.T) {
	var got []string
	c := listener(Events{Packet: func(_ string, msg []byte) { got = append(got, string(msg)) }})
	msg := frame{kind: kindMsg, body: []byte("body")}
	whole := newPacket(1<<40, 1, msg).Bytes()
	for n := range whole {
		c.receive(whole[:n])
	}
	if n := int(c.counters.dropMalformed.Load()); got != nil || n != len(whole)-1 { // the header alone is a valid packet
		t.Errorf("truncated: got %q, dropped %d", got, n)
	}
	if c.receive(newPacket(1<<40, 2, msg).Bytes()); got != nil || c.counters.dropStale.Load() != 1 {
		t.Errorf("for another process: got %q", got)
	}
	w := newPacket(1<<40, 1, frame{kindEnd + 3, 2, []byte("new")})
	msg.write(&w.Writer)
	c.receive(w.Bytes())
	expect.Equal(t, "messages after a frame of a newer version", got, []string{"body"})
	expect.Equal(t, "dropped frames", c.counters.dropNewer.Load(), 1)
}

func TestFullFrameFillsAPacket(t *testing.T) {
	w := newPacket(newIncarnation(), newIncarnation(), frame{kindControl, firstID, make([]byte, 900)})
	expect.Equal(t, "packet size", w.Len(), headerOverhead+frameOverhead+900)
}

func TestReceivingDoesNotAllocate(t *testing.T) {
	got := 0
	c := listener(Events{Packet: func(string, []byte) { got++ }})
	b := newPacket(1<<40, 1, frame{kindMsg, 0, []byte("body")}).Bytes()
	if n := testing.AllocsPerRun(100, func() { c.receive(b) }); n != 0 || got == 0 {
		t.Errorf("%v allocations, %d messages", n, got)
	}
}

func FuzzMeta(f *testing.F) {
	m := meta{Format: metaVersion, Incarnation: 7 << 24, HTTP: "a:1", Version: "v", Partitions: 271}
	b := m.encode()
	f.Add(wireName("n1", 7), b)
	f.Add("n1", []byte{0xc0})
	f.Fuzz(func(t *testing.T, wire string, in []byte) {
		name, m, err := decodeMeta(wire, in)
		if err == nil && wireName(name, process(m.Incarnation)) != wire {
			t.Errorf("%q passes with incarnation %x", wire, m.Incarnation)
		}
	})
}

func TestMetaFitsMemberlist(t *testing.T) {
	c, err := Config{
		Name: strings.Repeat("n", 128), Version: strings.Repeat("v", 64), Grace: Never,
		HTTP: strings.Repeat("h", 100), Redis: strings.Repeat("r", 100),
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	c.Ring.Seed, c.Ring.Partitions = 1<<63, 1<<20
	n := newMeta(c, 1<<63, time.Unix(0, 0))
	n.Claim, n.Started = 1<<63, 1<<62
	n.Moves, n.Addr = 1<<31, "[fd00:1111:2222:3333:4444:5555:6666:7777]:17946"
	n.SeedCreated, n.Secrets = 1<<62, strings.Repeat("s", MaxSecrets*fingerprintSize)
	n.Sync, n.Settle = Never, Never
	b := n.encode()
	expect.InRange(t, "size of the largest metadata", len(b), 0, 512)
	name, got, err := decodeMeta(wireName(c.Name, process(1<<63)), b)
	expect.Equal(t, "error of decodeMeta", err, nil)
	expect.Equal(t, "decoded name", name, c.Name)
	expect.Equal(t, "decoded metadata", got, n)
}

func TestOutranksIsATotalOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	draw := func() meta {
		return meta{State: state(r.IntN(2)), Claim: uint64(r.IntN(2)), Started: int64(r.IntN(2)),
			Incarnation: uint64(r.IntN(3))}
	}
	for range 5000 {
		a, b, c := draw(), draw(), draw()
		if a != b && a.outranks(&b) == b.outranks(&a) {
			t.Fatalf("between %+v and %+v", a, b)
		}
		if chained := a.outranks(&b) && b.outranks(&c); chained && !a.outranks(&c) {
			t.Fatalf("no order among %+v, %+v, %+v", a, b, c)
		}
	}
}
