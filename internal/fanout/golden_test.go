package fanout

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/golden"
)

func TestGolden(t *testing.T) {
	golden.Written(t, "question", encodeRequest("topic", []byte("body")))
	golden.Written(t, "statuses", []byte{byte(statusOK), byte(statusUnknown), byte(statusBusy), byte(statusFailed)})
}
