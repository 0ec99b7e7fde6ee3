package cli

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Callers choose keys, so a key must neither control an operator's terminal nor forge a line.
func TestNoCommandPrintsTheEscapeCodesOfAKey(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		c := startQuotaCluster(t, 1, jatah.Auto)
		for _, key := range []string{"\x1b]0;x\x07\x1b[2J", "\u009b2J", "a\nforged", "\u202eabc"} {
			for _, command := range []string{
				"take quota KEY", "take quota a KEY --cost 500", "explain KEY", "keys quota", "keys quota --csv", "top",
				"override quota KEY 9/month", "block quota KEY", "override list", "take quota KEY", "explain KEY",
				"unblock quota KEY", "override remove quota KEY", "reset quota KEY",
			} {
				args := strings.Fields(command)
				for i := range args {
					args[i] = strings.Replace(args[i], "KEY", key, 1)
				}
				if out := c.run(args...); out != printableLines(out) || strings.Contains(out, "\nforged") {
					t.Errorf("%s: got %q", command, out)
				}
			}
		}
	})
}

func TestAnErrorPrintsNoEscapeCodes(t *testing.T) {
	var out strings.Builder
	root := newRoot(nil)
	root.SetErr(&out)
	report(root, errors.New("a\x1b[2J\nb"))
	if want := "jatah: a?[2J\nb\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
