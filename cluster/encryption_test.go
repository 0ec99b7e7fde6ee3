package cluster

import (
	"bytes"
	"testing"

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
