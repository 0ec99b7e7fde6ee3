package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/server/internal/config"
)

// Preflight tries the settings that depend on this machine, without disturbing a node that runs. It returns an error if
// the start would fail. What depends on the user is only a warning, because a node often runs as another user.
func Preflight(ctx context.Context, cfg config.Config) (warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if err := tryAddresses(ctx, cfg); err != nil {
		return nil, err
	}
	if n := cfg.Node; n.Bind != "" { // only a warning, because files are also checked on hosts without a network
		c := cluster.Config{Name: n.Node, Bind: n.Bind, Advertise: n.Advertise, Join: n.Join, Insecure: true}
		if err := cluster.CheckAddresses(ctx, c); err != nil {
			warnings = append(warnings, fmt.Sprintf("serve would fail on this host: %v", err))
		}
	}
	if err := cfg.CheckStart(); err != nil {
		warnings = append(warnings, fmt.Sprintf("serve would fail here: %v", err))
	}
	if dir := cfg.Node.StateDir; dir != "" {
		err := tryWriting(dir)
		switch {
		case errors.Is(err, fs.ErrPermission), err != nil && cfg.DefaultState: // each user has another default
			warnings = append(warnings, fmt.Sprintf("serve would fail for this user: state_dir: cannot write to %s; %s",
				dir, config.StateRemedy))
		case err != nil:
			return nil, fmt.Errorf("state_dir: cannot write to %s: %w; %s", dir, err, config.StateRemedy)
		}
	}
	return warnings, nil
}

// tryAddresses checks that this machine has the addresses to listen on, and can resolve the advertised one.
func tryAddresses(ctx context.Context, cfg config.Config) error {
	for _, l := range cfg.Listeners() {
		host, _, _ := net.SplitHostPort(l.Address)
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0")) // a node may have the port
		if err != nil {
			return fmt.Errorf("%s: cannot listen on %s: %w", l.Field, l.Address, errors.Unwrap(err))
		}
		ln.Close()
	}
	if host := hostName(cfg.Node.Advertise); host != "" {
		if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
			return fmt.Errorf("cluster.advertise: %w; write an address, or a name that resolves here", err)
		}
	}
	return nil
}

// tryWriting creates and removes a file in dir, or in its nearest parent that exists. A node creates the rest.
func tryWriting(dir string) error {
	f, err := os.CreateTemp(existingPart(dir), ".jatah-check-*")
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err) // without the name of the temporary file
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// existingPart returns the path, or its nearest parent that exists.
func existingPart(path string) string {
	for path != filepath.Dir(path) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}

// hostName returns the host name in an address. It returns "" for an IP address or an SRV name.
func hostName(address string) string {
	if strings.Contains(address, "://") {
		return ""
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	if net.ParseIP(strings.Trim(host, "[]")) != nil {
		return ""
	}
	return host
}
