package core

import (
	"errors"
	"io"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/nodeerr"
)

func TestAnExplainedErrorKeepsItsClassAndCause(t *testing.T) {
	err := nodeerr.Explain(nodeerr.ErrNotReady, "seed %d: %w", 2, io.EOF)
	if !errors.Is(err, nodeerr.ErrNotReady) || !errors.Is(err, io.EOF) {
		t.Errorf("%v does not match its class and its cause", err)
	}
	if got := errtext.Message(err); got != "seed 2: EOF" || err.Error() != nodeerr.ErrNotReady.Error()+": "+got {
		t.Errorf("the detail of %q is %q", err, got)
	}
	if got := errtext.Message(io.EOF); got != io.EOF.Error() {
		t.Errorf("the detail of another error is %q", got)
	}
}
