package jatah

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/testkit/kept"
)

func TestKeptBytesOfSwaps(t *testing.T) {
	kept.Value(t, "swap-topic", swapTopic)
	kept.Value(t, "swap-question", swapQuestion{Name: "api", Actor: "ann", Old: []byte("sum"), Next: []byte("next")})
	kept.Value(t, "swap-answer", swapAnswer{Class: 1, Text: "why"})
	var classes []int
	for _, class := range []error{ErrChanged, errs.ErrFull, errs.ErrNotSaved} {
		classes = append(classes, slices.Index(swapErrors, class))
	}
	kept.Value(t, "swap-classes", classes)
}
