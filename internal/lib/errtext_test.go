package lib_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/errtext"
)

func TestAnErrorHasBothTextsAndKeepsItsCause(t *testing.T) {
	class := errtext.New("pkg", "bad")
	for _, c := range []struct {
		err, cause     error
		whole, message string
	}{
		{class, class, "pkg: bad", "bad"},
		{io.EOF, io.EOF, "EOF", "EOF"},
		{errtext.With(io.EOF, "too short"), io.EOF, "EOF", "too short"},
		{errtext.Errorf("%w: %w", class, errtext.In("pkg", io.EOF)), io.EOF, "pkg: bad: pkg: EOF", "bad: EOF"},
		{errtext.Errorf("%w %q", class, "pkg: x"), class, `pkg: bad "pkg: x"`, `bad "pkg: x"`},
		{fmt.Errorf("file x: %w", class), class, "file x: pkg: bad", "file x: pkg: bad"},
	} {
		if got := c.err.Error(); got != c.whole {
			t.Errorf("text %q, want %q", got, c.whole)
		}
		if got := errtext.Message(c.err); got != c.message {
			t.Errorf("message %q, want %q", got, c.message)
		}
		if !errors.Is(c.err, c.cause) {
			t.Errorf("%v does not wrap %v", c.err, c.cause)
		}
	}
}
