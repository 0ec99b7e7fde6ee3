package fanout

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Arbitrary bytes are either rejected or decode to a request with the same encoding.
func FuzzRequest(f *testing.F) {
	f.Add(encodeRequest("hello", []byte("x")))
	f.Add([]byte{1, 200, 'x'})
	f.Fuzz(func(t *testing.T, b []byte) {
		if topic, q, ok := decodeRequest(b); ok && !bytes.Equal(encodeRequest(topic, q), b) {
			t.Errorf("%v became %q, %q", b, topic, q)
		}
		body, err := decodeResponse("hello", b)
		valid := len(b) > 0 && len(b) <= 1+MaxResponse && b[0] == 0
		if expect.Equal(t, "the response is accepted", err == nil, valid) && valid {
			expect.Equal(t, "body", body, b[1:])
		}
	})
}

func TestTheLargestBatchFitsIntoACall(t *testing.T) {
	long := strings.Repeat("x", 255)
	request := gatherRequest{slices.Repeat([]string{long}, gatherBatch), encodeRequest(long, make([]byte, MaxRequest)),
		handlerTimeout}
	expect.InRange(t, "request", len(wire.Marshal(&request)), 0, maxRequest(gatherTopic))
	response := wire.Marshal(gatherResponse{slices.Repeat([][]byte{make([]byte, 1+MaxResponse)}, gatherBatch)})
	expect.InRange(t, "bound of the response", maxResponse(gatherTopic), len(response), 16<<20-1)
	expect.Is(t, "Unmarshal", wire.Unmarshal(response, new(gatherResponse)), nil)
}
