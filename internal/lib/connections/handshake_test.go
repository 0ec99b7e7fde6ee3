package connections

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// hellos has a pool with one turn for each port. Each of its connections has got a byte of a handshake.
type hellos struct {
	pool *Pool
	read chan string // the names of the connections whose Read has returned, with "!" after an eviction
}

func newHellos(cfg Config) *hellos {
	h := &hellos{New(cfg), make(chan string, 100)}
	for port := range ports {
		h.pool.turns[port].free = 1
	}
	return h
}

// endless is a client that always has another byte, and takes all bytes.
type endless struct{ net.Conn }

func (endless) Read([]byte) (int, error)    { return 1, nil }
func (endless) Write(b []byte) (int, error) { return len(b), nil }

func (h *hellos) begin(port Port, address, name string) *Conn {
	_, far := net.Pipe()
	c := h.pool.Admit(from{endless{far}, address}, port)
	c.BeginHandshake()
	h.readOn(c, name)
	return c
}

func (h *hellos) readOn(c *Conn, name string) {
	go func() {
		if _, err := c.Read(make([]byte, 1)); errors.Is(err, ErrEvicted) {
			name += "!"
		}
		h.read <- name
	}()
	synctest.Wait()
}

// want checks which connections have gone on since the last call.
func (h *hellos) want(t *testing.T, when, names string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for len(h.read) > 0 {
		got = append(got, <-h.read)
	}
	if !slices.Equal(got, strings.Fields(names)) {
		t.Errorf("%s: %v went on, want %q", when, got, names)
	}
}

func TestHandshakesTakeTurnsByPortAndAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHellos(chart)
		flood := func(name string) *Conn { return h.begin(HTTP, "10.0.0.1", name) }
		first, second, third, fourth := flood("first"), flood("second"), flood("third"), flood("fourth")
		probe := h.begin(HTTP, "10.0.0.2", "probe")
		h.want(t, "at the start", "first")
		h.begin(Envoy, "10.0.0.1", "envoy")
		h.want(t, "at another port", "envoy")
		first.Write(nil)
		h.want(t, "after a write", "second")
		h.readOn(first, "first")
		second.Close()
		h.want(t, "after a close", "probe")
		probe.EndHandshake()
		h.want(t, "after the end of a handshake", "first")
		h.readOn(probe, "probe")
		h.want(t, "after its handshake", "probe")
		h.readOn(first, "first")
		h.want(t, "after another read", "third")
		first.Close()
		h.want(t, "after the close of a waiting connection", "first")
		third.Close()
		fourth.Close()
		h.want(t, "at the end", "fourth")
		if left := &h.pool.turns[HTTP]; left.free != 1 || len(left.waiting)+len(left.round) > 0 {
			t.Errorf("left: %+v", left)
		}
	})
}

func TestAnEvictionEndsTheWaitOfAHandshakeButNotItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := chart
		cfg.Max = 2
		h := newHellos(cfg)
		flood := func(name string) *Conn { return h.begin(HTTP, "10.0.0.1", name) }
		flood("first")
		flood("second")
		flood("third")
		h.want(t, "while the evicted connection computes", "first")
		fourth := flood("fourth")
		h.want(t, "after the eviction of a waiting connection", "second!")
		time.Sleep(grace + 1)
		h.want(t, "after the grace", "third")
		fourth.Close()
	})
}
