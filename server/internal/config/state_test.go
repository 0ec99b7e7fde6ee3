package config

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/core/nodeconfig"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestAServerHasADefaultStateDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("has the paths of Unix")
	}
	for _, c := range []struct {
		file, environ, want string
		isDefault           bool
	}{
		{"", "HOME=/home/ada", "/home/ada/.local/state/jatah/8080", true},
		{"http: 127.0.0.1:8081", "HOME=/home/ada XDG_STATE_HOME=/state", "/state/jatah/8081", true},
		{"", "HOME=/home/ada XDG_STATE_HOME=relative STATE_DIRECTORY=", "/home/ada/.local/state/jatah/8080", true},
		{"", "HOME=/home/ada STATE_DIRECTORY=/var/lib/jatah:/var/lib/more", "/var/lib/jatah", true},
		{"", "", "", true},
		{"state_dir: /data", "STATE_DIRECTORY=/var/lib/jatah", "/data", false},
		{"state_dir: none", "STATE_DIRECTORY=/var/lib/jatah", "", false},
		{"state_dir: /data", "HOME=/home/ada JATAH_STATE_DIR=None", "", false},
		{"http: 127.0.0.1:0", "HOME=/home/ada", "", false},
		{"cluster: {servers: [localhost]}", "STATE_DIRECTORY=/var/lib/jatah", "", false},
		{"cluster: {servers: [localhost]}\nstate_dir: none", "HOME=/home/ada", "", false},
	} {
		cfg := mustLoad(t, write(t, filepath.Join(t.TempDir(), "jatah.yaml"), c.file), strings.Fields(c.environ))
		if cfg.Node.StateDir != c.want || cfg.DefaultState != c.isDefault {
			t.Errorf("%q with %q: got %q and default %t, want %q and %t", c.file, c.environ, cfg.Node.StateDir,
				cfg.DefaultState, c.want, c.isDefault)
		}
	}
}

func TestOnlyNoneTurnsTheStateOff(t *testing.T) {
	for _, word := range []string{"off", "false", "No"} {
		_, err := mergeFile("state_dir: " + word)
		expectError(t, word, err, "state_dir ... none")
	}
	expect.Equal(t, "a directory named none", mustMerge(t, "state_dir: ./none").Node.StateDir, "./none")
	embedded, err := nodeconfig.FromEnv([]string{"HOME=/home/ada", "JATAH_STATE_DIR=none"})
	if err != nil || embedded.StateDir != "none" {
		t.Errorf("an embedded node has the directory %q: %v", embedded.StateDir, err)
	}
}
