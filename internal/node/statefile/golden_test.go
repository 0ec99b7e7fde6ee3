package statefile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// Whole files are kept in package redis, where they can have values too.
func TestGoldenOfAFrame(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1.limits")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := appendFrame(path, []byte("a change")); err != nil {
		t.Fatal(err)
	}
	now, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	golden.Both(t, "frame", now, "a change", func(b []byte) (string, error) {
		content, _, _ := cutFrame(b)
		return string(content), nil
	})
}
