package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/errno"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/server/internal/config"
)

// preflight tries the settings that depend on this machine, without disturbing a node that runs. It returns an error if
// the start would fail. What depends on the user is only a warning, because a node often runs as another user.
func preflight(ctx context.Context, cfg config.Config) (warnings []string, err error) {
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
	host := core.HostOf(address)
	if strings.Contains(address, "://") || net.ParseIP(host) != nil {
		return ""
	}
	return host
}

// dialTimeout is how long a seed may take to answer a connection.
const dialTimeout = errno.RefusalTimeout

// lookupTimeout bounds a check that resolves names. Like a node, it leaves time to ask a second name server.
const lookupTimeout = 30 * time.Second

// startupFindings checks whether a node that is not running yet could start on this host and reach its seeds or
// servers.
func startupFindings(ctx context.Context, cfg *config.Config) (all []finding) {
	warnings, err := preflight(ctx, *cfg)
	if err != nil {
		return invalidFindings(err)
	}
	for _, warning := range warnings {
		all = append(all, notef("config", "Run jatah check as the user and on the host of the node.", "%s", warning))
	}
	return slices.Concat(all, tryEach(ctx, cfg.Node.Join, seedFinding), tryEach(ctx, cfg.Node.Servers, serverFinding))
}

// tryEach checks some addresses concurrently.
func tryEach(ctx context.Context, addresses []string, try func(context.Context, string) []finding) []finding {
	found := make([][]finding, len(addresses))
	parallel.Range(addresses, func(i int, address string) {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		found[i] = try(ctx, address)
	})
	return slices.Concat(found...)
}

// dial connects to an address, and hangs up. Its timeout starts after the lookup, when the first socket is opened.
func dial(ctx context.Context, address string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d := net.Dialer{Control: func(string, string, syscall.RawConn) error {
		time.AfterFunc(dialTimeout, cancel)
		return nil
	}}
	conn, err := d.DialContext(ctx, "tcp", address)
	if errors.Is(err, context.Canceled) {
		return os.ErrDeadlineExceeded
	}
	if err == nil {
		_ = conn.Close() // nothing was written
	}
	return err
}

// serverFinding dials an address in cluster.servers. Unlike a seed, a server should run already.
func serverFinding(ctx context.Context, server string) []finding {
	if _, _, err := net.SplitHostPort(server); err != nil || strings.Contains(server, "://") {
		return nil // another form than host:port
	}
	if err := dial(ctx, server); err != nil {
		return []finding{problemf("connections", "Start the servers, correct the address, or open TCP to it.",
			"%s in servers does not answer: %v.", server, err)}
	}
	return nil
}

// seedFinding resolves and dials an address in cluster.join.
func seedFinding(ctx context.Context, seed string) []finding {
	if host := hostName(seed); host != "" {
		if _, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
			return []finding{problemf("join",
				"Correct the name, or the DNS; a headless service of Kubernetes needs publishNotReadyAddresses.",
				"%s in join cannot be looked up: %v.", host, err)}
		}
	}
	if _, _, err := net.SplitHostPort(seed); err != nil {
		return nil // another form than host:port
	}
	err := dial(ctx, seed)
	if err == nil || errno.Refused(err) { // a seed that refuses does not run yet, or is this node itself
		return nil
	}
	return []finding{problemf("join",
		"Open TCP to it in firewalls and network policies, or remove it from join if it is gone for good.",
		"%s in join does not answer: %v.", seed, err)}
}
