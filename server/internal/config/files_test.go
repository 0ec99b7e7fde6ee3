//go:build unix

package config

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// Root can read every file, so the errors are made by hand. test/deploy provokes real ones, and follows the advice.
func TestAnUnreadableFileComesWithAdvice(t *testing.T) {
	key := write(t, filepath.Join(t.TempDir(), "key.pem"), "")
	for path, want := range map[string]string{
		key:               "chmod g+rX " + key,
		key + "/../../no": "cannot enter a directory",
	} {
		got := adviceFor(&fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission}, "create it")
		if !strings.Contains(got, want) {
			t.Errorf("%s: got the advice %q, want %q in it", path, got, want)
		}
	}
}
