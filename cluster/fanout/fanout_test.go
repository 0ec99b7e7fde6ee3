package fanout

import (
	"bytes"
	"testing"
)

// Arbitrary bytes are either rejected or decode to a request with the same encoding.
func FuzzRequest(f *testing.F) {
	f.Add(encodeRequest("hello", []byte("x")))
	f.Add([]byte{1, 200, 'x'})
	f.Fuzz(func(t *testing.T, b []byte) {
		if topic, q, ok := decodeRequest(b); ok && !bytes.Equal(encodeRequest(topic, q), b) {
			t.Errorf("%v became %q, %q", b, topic, q)
		}
		if body, err := decodeResponse("hello", b); (err == nil) != (len(b) > 0 && len(b) <= 1+MaxResponse && b[0] == 0) ||
			err == nil && len(body) != len(b)-1 {
			t.Errorf("%v became %v, %v", b, body, err)
		}
	})
}
