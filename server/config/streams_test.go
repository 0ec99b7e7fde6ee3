//go:build unix

package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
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
	dir := t.TempDir()
	main := write(t, filepath.Join(dir, "jatah.yaml"), "limits_dir: d\n")
	limits := filepath.Join(dir, "d")
	for _, name := range []string{limits, filepath.Join(limits, "folder.yaml")} {
		if err := os.Mkdir(name, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	pipe(t, filepath.Join(limits, "pipe.yaml"))
	if err := os.Symlink("/dev/zero", filepath.Join(limits, "zero.yaml")); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(limits, "good.yaml"), "limits: [{name: a, rate: 1/s}]\n")
	s := Read(main, nil, nil)
	if cfg, err := s.Config(); err != nil || !slices.Equal(limitNames(cfg), []string{"a"}) {
		t.Fatalf("%v, %v", limitNames(cfg), err)
	}
	if _, err := readFile(filepath.Join(limits, "pipe.yaml")); err == nil { // A pipe may replace a file at any moment.
		t.Error("a pipe is read")
	}
	pipe(t, main)
	if _, err := s.Again().Config(); err == nil || !strings.Contains(err.Error(), "jatah.yaml") ||
		!strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("instead of the configuration file: %v", err)
	}
}
