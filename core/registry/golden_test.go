package registry

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

func TestGoldenOfSwaps(t *testing.T) {
	golden.Value(t, "swap-topic", swapTopic)
	golden.Value(t, "swap-request", swapRequest{Name: "api", Actor: "ann", Old: []byte("sum"), Next: []byte("next")})
	golden.Value(t, "swap-response", swapResponse{Class: 1, Text: "why"})
	var classes []int
	for _, class := range []error{nodeerr.ErrChanged, nodeerr.ErrFull, nodeerr.ErrNotSaved} {
		classes = append(classes, slices.Index(swapErrors, class))
	}
	golden.Value(t, "swap-classes", classes)
}

func TestGoldenOfInstances(t *testing.T) {
	golden.Value(t, "offer", offer{Limits: []offeredLimit{{Name: "api", Definition: []byte("definition")}}})
	golden.Value(t, "instance-offer", instanceOffer{
		Limits: []offeredLimit{{Name: "api", Definition: []byte("definition")}}, NamesHash: 7, Proposed: []string{"login"},
	})
	golden.Value(t, "answer", answer{NamesHash: 7, Index: 1, Runs: []run{{Limits: 2, Nodes: 5, FirstPlace: 3}}})
	golden.Value(t, "adopted-prefix", adoptedPrefix)
}
