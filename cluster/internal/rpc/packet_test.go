package rpc

import (
	"context"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// toListener is the header of the packets that a listener accepts.
var toListener = header{from: 1 << 40, to: 1}

// nowhere is a Path that loses everything.
type nowhere struct{ Path }

func (nowhere) SendPacket([]byte, bool) error { return nil }

// listener is an endpoint that knows one member. It has neither a network nor goroutines.
func listener(h Handlers) *Endpoint {
	n := new(node)
	n.Endpoint = New(context.Background(), Config{
		Incarnation: toListener.to, PacketSize: 1000, Handlers: h, Membership: n, Spawn: func(func()) bool { return false },
	})
	n.list(n.Open(PeerConfig{Name: "n2", Incarnation: toListener.from, Path: nowhere{}}))
	return n.Endpoint
}

// No packet causes a panic or makes a request run twice.
func FuzzPacket(f *testing.F) {
	fragment := []byte{byte(kindRequest), 0, 1, 'x'}
	for k := range kindEnd {
		f.Add(newPacket(toListener, frame{kind: k, id: 9, session: anySession + 1, body: fragment}).Bytes())
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		ran := map[uint64]bool{}
		c := listener(Handlers{})
		c.cfg.Handlers.Request = func(_ string, msg []byte, reply func([]byte)) {
			var sum uint64 // changes with each new request
			for _, slot := range c.directory().Members["n2"].replies.slots {
				sum += slot.id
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
	c := listener(Handlers{Packet: func(_ string, msg []byte) { got = append(got, string(msg)) }})
	msg := frame{kind: kindMsg, body: []byte("body")}
	whole := newPacket(toListener, msg).Bytes()
	for n := range whole {
		c.receive(whole[:n])
	}
	if n := int(c.counters.DropMalformed.Load()); got != nil || n != len(whole)-1 { // the header alone is a valid packet
		t.Errorf("truncated: got %q, dropped %d", got, n)
	}
	if c.receive(newPacket(header{from: 1 << 40, to: 2}, msg).Bytes()); got != nil || c.counters.DropStale.Load() != 1 {
		t.Errorf("for another process: got %q", got)
	}
	w := newPacket(toListener, frame{kind: kindEnd + 3, id: 2, body: []byte("new")})
	msg.write(&w.Writer)
	c.receive(w.Bytes())
	expect.Equal(t, "messages after a frame of a newer version", got, []string{"body"})
	expect.Equal(t, "dropped frames", c.counters.DropNewer.Load(), 1)
}

func TestFullFrameFillsAPacket(t *testing.T) {
	w := newPacket(header{from: 1 << 32, to: 1 << 32, session: anySession},
		frame{kind: kindEcho, id: firstID, session: anySession, body: make([]byte, 900)})
	expect.Equal(t, "packet size", w.Len(), headerOverhead+frameOverhead+900)
}

func TestReceivingDoesNotAllocate(t *testing.T) {
	got := 0
	c := listener(Handlers{Packet: func(string, []byte) { got++ }})
	b := newPacket(toListener, frame{kind: kindMsg, id: 0, body: []byte("body")}).Bytes()
	if n := testing.AllocsPerRun(100, func() { c.receive(b) }); n != 0 || got == 0 {
		t.Errorf("%v allocations, %d messages", n, got)
	}
}

func TestGoldenOfPackets(t *testing.T) {
	golden.Value(t, "frame-kinds", []kind{kindMsg, kindUrgent, kindRequest, kindCall, kindControl, kindResponse, kindError,
		kindPoll, kindAck, kindFragment, kindEcho, kindRelayPing, kindUseRelay, kindRelayPong})
	p := newPacket(header{from: 1 << 40, to: 2 << 40, session: 3},
		frame{kind: kindRequest, id: firstID, session: 4, body: []byte("first")})
	frame{kind: kindAck, id: firstID + 1, body: nil}.write(&p.Writer)
	golden.Written(t, "packet", p.Bytes())
}
