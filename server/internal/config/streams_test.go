//go:build unix

package config

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/core/nodeconfig"
)

// pipe makes a named pipe. It has no writer, so opening it blocks.
func pipe(t *testing.T, path string) {
	t.Helper()
	_ = os.Remove(path)
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A pipe or a device that takes the place of a file is rejected, and never waited for.
func TestPipesAndDevicesAreNotWaitedFor(t *testing.T) {
	dir := tree(t, t.TempDir(), "d/folder.yaml/x", "", "d/zero.yaml", "-> /dev/zero", "d/good.yaml", apiFile)
	main := write(t, filepath.Join(dir, "jatah.yaml"), "limits_dir: d\n")
	limits := filepath.Join(dir, "d")
	pipe(t, filepath.Join(limits, "pipe.yaml"))
	s := Read(main, nil, nil)
	if cfg, err := s.Config(); err != nil || !slices.Equal(limitNames(cfg), []string{"api"}) {
		t.Fatalf("got the limits %v, %v, want only api", limitNames(cfg), err)
	}
	// A pipe may replace a file at any moment.
	if _, err := nodeconfig.ReadFile(filepath.Join(limits, "pipe.yaml")); err == nil {
		t.Error("a pipe is read")
	}
	pipe(t, main)
	_, err := s.Reread().Config()
	expectError(t, "a pipe instead of the configuration file", err, "jatah.yaml ... not a regular file")
}
