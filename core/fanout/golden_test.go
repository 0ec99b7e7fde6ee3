package fanout

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/golden"
)

func TestGolden(t *testing.T) {
	golden.Written(t, "question", encodeRequest("topic", []byte("body")))
	golden.Written(t, "statuses", []byte{byte(statusOK), byte(statusUnknown), byte(statusBusy), byte(statusFailed)})
	golden.Value(t, "topics", []string{membersTopic, gatherTopic})
	golden.Value(t, "members-answer", membersResponse{Instances: []string{"app"}, Failed: []string{"n3"}})
	golden.Value(t, "relay-question", gatherRequest{To: []string{"app"}, Request: []byte("q"), Timeout: 1})
	golden.Value(t, "relay-answer", gatherResponse{Responses: [][]byte{[]byte("a")}})
}
