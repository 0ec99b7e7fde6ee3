package fanout

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/kept"
)

func TestKeptBytes(t *testing.T) {
	kept.Written(t, "question", encodeRequest("topic", []byte("body")))
	kept.Written(t, "statuses", []byte{byte(statusOK), byte(statusUnknown), byte(statusBusy), byte(statusFailed)})
}
