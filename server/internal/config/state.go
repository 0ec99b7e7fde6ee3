package config

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/core/nodeconfig"
	"github.com/jatah-io/jatah/core/statefile"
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
		l.cfg.StateByPort = true
	}
}

// StateDirFor returns the state_dir of the server once it listens at an address. Servers on one port of several
// addresses have the same default, so the first keeps jatah/PORT, and each other gets jatah/HOST-PORT.
func (c *Config) StateDirFor(address string) string {
	dir := c.Node.StateDir
	own := filepath.Join(filepath.Dir(dir), strings.NewReplacer(":", "-", "[", "", "]", "").Replace(address))
	_, err := os.Stat(own)
	isOther := func(stored string) bool { return isNeighbour(address, stored) }
	if c.StateByPort && (err == nil || statefile.IsTaken(dir, c.Node.Node, isOther)) {
		return own
	}
	return dir
}

// isNeighbour reports whether another server could listen at stored now. If not, that was this server's former address:
// a wildcard excludes all other addresses on its port, and a container gets a new address at each start.
func isNeighbour(address, stored string) bool {
	own, _ := netip.ParseAddrPort(address)
	other, err := netip.ParseAddrPort(stored)
	if err != nil || own.Addr() == other.Addr() || own.Addr().IsUnspecified() || other.Addr().IsUnspecified() {
		return false
	}
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(other.Addr(), 0)))
	return err == nil && socket.Close() == nil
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

// CheckStart returns an error if the files are valid, but the variables and flags of this start lack something.
func (c *Config) CheckStart() error {
	if c.loneSecret {
		return errors.New("the cluster has a secret, but this node would run alone, and admit the whole limit by " +
			"itself: set cluster.join or cluster.servers, or write `bind: " + nodeconfig.DefaultBind +
			"` under cluster. To run alone, remove the secret")
	}
	if c.DefaultState && c.Node.StateDir == "" {
		return errors.New("state_dir has no default, because this user has no home directory: " + StateRemedy)
	}
	return nil
}
