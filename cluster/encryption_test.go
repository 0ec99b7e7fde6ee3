package cluster

import (
	"bytes"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/datagram"
)

func secret(c byte, size int) []byte { return bytes.Repeat([]byte{c}, size) }

func newCodec(t testing.TB, label string, secrets ...[]byte) *datagram.Codec {
	t.Helper()
	s, err := datagram.New(label, secrets)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// encoded returns a datagram that contains packet.
func encoded(s *datagram.Codec, packet []byte) []byte {
	return s.Encode(append(make([]byte, s.HeaderSize()), packet...))
}

// An attacker who knows everything except the secret cannot forge a member's message.
func TestForgedDatagramsAreDropped(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		key := secret('a', 16)
		cfg := func(name string) Config {
			c := w.config(name)
			c.Secrets = [][]byte{key}
			return c
		}
		n1, n2 := w.start(1, cfg("n1")), w.start(2, cfg("n2"))
		w.within(time.Minute, "two members", func() bool { return alive("n1 n2", n1, n2) })
		stranger, err := w.net.Transport(at(9))
		if err != nil {
			t.Fatal(err)
		}
		send := func(s *datagram.Codec, body string) {
			t.Helper()
			packet := newPacket(n1.inc, n2.inc, frame{kindMsg, 0, []byte(body)}).Bytes()
			if _, err := stranger.WriteTo(encoded(s, packet), at(2)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		send(newCodec(t, "jatah"), "plain")
		send(newCodec(t, "jatah", secret('b', 16)), "another secret")
		send(newCodec(t, "other", key), "another cluster")
		if n := n2.Stats().DropForeign; n != 3 {
			t.Errorf("%d were dropped, want 3", n)
		}
		send(newCodec(t, "jatah", key), "with the secret")
		n2.mu.Lock()
		defer n2.mu.Unlock()
		if len(n2.packets) != 1 || n2.packets[0] != "n1 with the secret" {
			t.Errorf("n2 got %q", n2.packets)
		}
	})
}
