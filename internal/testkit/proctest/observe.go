package proctest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
)

// Patience is how long a condition may take before a test gives up.
const Patience = 30 * time.Second

// Wait polls a condition until it holds.
func Wait(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(Patience); !condition(); {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited %v for %s", Patience, what)
		}
	}
}

// WriteFile creates or replaces a file in one step, so that no node reads half of it. It returns the path.
func WriteFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
	return path
}

// WithoutSettings removes the shell's JATAH_ variables. It also keeps a server away from the user's state directory, so
// a server that is to save its state needs the flag --state-dir.
func WithoutSettings(environ []string) []string {
	environ = slices.DeleteFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, "JATAH_") })
	return append(environ, "JATAH_STATE_DIR=none")
}

// FindLog returns the first entry of a JSON log whose message has the given prefix, or nil.
func FindLog(p *proc.Process, message string) map[string]any {
	for line := range strings.Lines(p.Log()) {
		var entry map[string]any
		if strings.Contains(line, `"msg":"`+message) && json.Unmarshal([]byte(line), &entry) == nil {
			return entry
		}
	}
	return nil
}

// WaitLog waits until [FindLog] finds an entry, and returns it.
func WaitLog(t *testing.T, p *proc.Process, message string) map[string]any {
	t.Helper()
	Wait(t, fmt.Sprintf("%q in the log", message), func() bool {
		select {
		case <-p.Ended():
			if FindLog(p, message) == nil {
				t.Fatalf("the process ended before it said %q:\n%s", message, p.Log())
			}
		default:
		}
		return FindLog(p, message) != nil
	})
	return FindLog(p, message)
}

// ExitCode waits for the end of the process.
func ExitCode(t *testing.T, p *proc.Process) int {
	t.Helper()
	select {
	case <-p.Ended():
	case <-time.After(Patience):
		t.Fatalf("the process does not end:\n%s", p.Log())
	}
	return p.ExitCode()
}
