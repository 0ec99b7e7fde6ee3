package askall

import (
	"bytes"
	"testing"
)

// Any bytes are refused, or decode to a question with the same encoding.
func FuzzQuestion(f *testing.F) {
	f.Add(encodeQuestion("hello", []byte("x")))
	f.Add([]byte{1, 200, 'x'})
	f.Fuzz(func(t *testing.T, b []byte) {
		if topic, q, ok := decodeQuestion(b); ok && !bytes.Equal(encodeQuestion(topic, q), b) {
			t.Errorf("%v became %q, %q", b, topic, q)
		}
		if body, err := decodeAnswer("hello", b); (err == nil) != (len(b) > 0 && len(b) <= 1+MaxAnswer && b[0] == 0) ||
			err == nil && len(body) != len(b)-1 {
			t.Errorf("%v became %v, %v", b, body, err)
		}
	})
}
