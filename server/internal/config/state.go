package config

import (
	"errors"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/node/nodeconfig"
)

// StateRemedy names both ways out if a server cannot use its default state_dir.
const StateRemedy = "write `state_dir: DIRECTORY` to keep the state elsewhere, or `state_dir: none` to lose it at " +
	"each stop (the flag is --state-dir, and the variable JATAH_STATE_DIR)"

// chooseStateDir gives a server its default state_dir. A sidecar has nothing to save. A server on port 0 could not tell
// its own directory from that of another server.
func (l *loader) chooseStateDir(environ []string) {
	_, port, _ := nodeconfig.SplitAddress(l.cfg.HTTP)
	if l.settings.Node.StateDir != "" || len(l.cfg.Node.Servers) > 0 || port == 0 {
		return
	}
	l.cfg.DefaultState = true
	if dirs := filepath.SplitList(lookup(environ, "STATE_DIRECTORY")); len(dirs) > 0 { // of systemd, or of our image
		l.cfg.Node.StateDir = dirs[0]
	} else if home := stateHome(environ); home != "" {
		// The port keeps several servers on one machine apart.
		l.cfg.Node.StateDir = filepath.Join(home, "jatah", strconv.FormatUint(port, 10))
	}
}

// stateHome returns the user's state directory as the XDG specification defines it, or "" for a user without a home.
func stateHome(environ []string) string {
	if dir := lookup(environ, "XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return dir
	}
	if runtime.GOOS == "windows" {
		return lookup(environ, "LOCALAPPDATA")
	}
	if home := lookup(environ, "HOME"); home != "" {
		return filepath.Join(home, ".local", "state")
	}
	return ""
}

func lookup(environ []string, name string) string {
	for _, entry := range environ {
		if value, found := strings.CutPrefix(entry, name+"="); found {
			return value
		}
	}
	return ""
}

// CheckStateDir returns an error if the node needs its default state_dir, and has none.
func (c *Config) CheckStateDir() error {
	if c.DefaultState && c.Node.StateDir == "" {
		return errors.New("state_dir has no default, because this user has no home directory: " + StateRemedy)
	}
	return nil
}
