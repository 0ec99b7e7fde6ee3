package core

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/golden"
)

func TestGoldenOfInstances(t *testing.T) {
	golden.Value(t, "forget-topic", forgetTopic)
	golden.Value(t, "forget-request", forgetRequest{Name: "n2", Actor: "ann"})
	golden.Value(t, "forget-response", forgetResponse{Alive: true})
}
