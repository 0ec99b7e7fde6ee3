package doctor

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/server/config"
)

// dialTimeout is how long a seed may take to answer a connection.
const dialTimeout = 2 * time.Second

// Startup checks whether a node that is not running yet could start on this host and reach its seeds.
func Startup(ctx context.Context, cfg *config.Config) (all []Finding) {
	warnings, err := Preflight(ctx, *cfg)
	if err != nil {
		return Invalid(err)
	}
	for _, warning := range warnings {
		all = append(all, Notef("config", "Run jatah check as the user and on the host of the node.", "%s", warning))
	}
	return append(all, seedFindings(ctx, cfg)...)
}

// seedFindings resolves and dials the addresses in cluster.join, concurrently.
func seedFindings(ctx context.Context, cfg *config.Config) []Finding {
	found := make([][]Finding, len(cfg.Node.Join))
	var wg sync.WaitGroup
	for i, seed := range cfg.Node.Join {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			found[i] = seedFinding(ctx, seed)
		})
	}
	wg.Wait()
	return slices.Concat(found...)
}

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
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", seed)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was written
		return nil
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil // it does not run yet, or is this node itself
	}
	return []Finding{Problemf("join",
		"Open TCP and UDP to it in firewalls and network policies, or remove it from join if it is gone for good.",
		"%s in join does not answer: %v.", seed, err)}
}
