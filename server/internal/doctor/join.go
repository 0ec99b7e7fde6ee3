package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errno"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/server/internal/config"
)

// dialTimeout is how long a seed may take to answer a connection.
const dialTimeout = errno.RefusalTimeout

// lookupTimeout bounds a check that resolves names. Like a node, it leaves time to ask a second name server.
const lookupTimeout = 30 * time.Second

// Startup checks whether a node that is not running yet could start on this host and reach its seeds or servers.
func Startup(ctx context.Context, cfg *config.Config) (all []Finding) {
	warnings, err := Preflight(ctx, *cfg)
	if err != nil {
		return Invalid(err)
	}
	for _, warning := range warnings {
		all = append(all, Notef("config", "Run jatah check as the user and on the host of the node.", "%s", warning))
	}
	return slices.Concat(all, tryEach(ctx, cfg.Node.Join, seedFinding), tryEach(ctx, cfg.Node.Servers, serverFinding))
}

// tryEach checks some addresses concurrently.
func tryEach(ctx context.Context, addresses []string, try func(context.Context, string) []Finding) []Finding {
	found := make([][]Finding, len(addresses))
	parallel.Range(addresses, func(i int, address string) {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		found[i] = try(ctx, address)
	})
	return slices.Concat(found...)
}

// dial connects to an address. Its timeout starts after the lookup, when the first socket is opened.
func dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d := net.Dialer{Control: func(string, string, syscall.RawConn) error {
		time.AfterFunc(dialTimeout, cancel)
		return nil
	}}
	conn, err := d.DialContext(ctx, "tcp", address)
	if errors.Is(err, context.Canceled) {
		return nil, os.ErrDeadlineExceeded
	}
	return conn, err
}

// serverFinding dials an address in cluster.servers. Unlike a seed, a server should run already.
func serverFinding(ctx context.Context, server string) []Finding {
	if _, _, err := net.SplitHostPort(server); err != nil || strings.Contains(server, "://") {
		return nil // another form than host:port
	}
	conn, err := dial(ctx, server)
	if err != nil {
		return []Finding{Problemf("connections", "Start the servers, correct the address, or open TCP to it.",
			"%s in servers does not answer: %v.", server, err)}
	}
	_ = conn.Close() // nothing was written
	return nil
}

// seedFinding resolves and dials an address in cluster.join.
func seedFinding(ctx context.Context, seed string) []Finding {
	if host := hostName(seed); host != "" {
		if _, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
			return []Finding{Problemf("join",
				"Correct the name, or the DNS; a headless service of Kubernetes needs publishNotReadyAddresses.",
				"%s in join cannot be looked up: %v.", host, err)}
		}
	}
	if _, _, err := net.SplitHostPort(seed); err != nil {
		return nil // another form than host:port
	}
	conn, err := dial(ctx, seed)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was written
		return nil
	case errno.Refused(err):
		return nil // it does not run yet, or is this node itself
	}
	return []Finding{Problemf("join",
		"Open TCP to it in firewalls and network policies, or remove it from join if it is gone for good.",
		"%s in join does not answer: %v.", seed, err)}
}
