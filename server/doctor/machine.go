package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/server/config"
)

// dialTime is how long a seed may take to answer a connection.
const dialTime = 2 * time.Second

// Machine checks the machine of a node that does not run yet: [Preflight], and then the ports and the seeds.
func Machine(ctx context.Context, cfg *config.Config) (all []Finding) {
	warnings, err := Preflight(ctx, *cfg)
	if err != nil {
		return Mistakes(err)
	}
	for _, warning := range warnings {
		all = append(all, Notef("config", "Run jatah check as the user and on the host of the node.", "%s", warning))
	}
	all = append(all, portFindings("tcp", cfg.HTTP, "http")...)
	if cfg.Redis.Bind != "" {
		all = append(all, portFindings("tcp", cfg.Redis.Bind, "redis")...)
	}
	if cfg.Envoy.Bind != "" {
		all = append(all, portFindings("tcp", cfg.Envoy.Bind, "envoy.bind")...)
	}
	if cfg.Node.Bind == "" {
		return all
	}
	all = append(all, portFindings("tcp", cfg.Node.Bind, "cluster.bind")...)
	all = append(all, portFindings("udp", cfg.Node.Bind, "cluster.bind")...)
	return append(all, seedFindings(ctx, cfg)...)
}

// portFindings tries to listen where a node would.
func portFindings(network, address, setting string) []Finding {
	err := tryListening(network, address)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EADDRINUSE):
		who := cmp.Or(whoListens(network, address), "another process")
		return []Finding{Problemf("ports", "Stop it, or choose another address with "+setting+".",
			"%s listens on %s (%s), but does not answer as a Jatah node.", who, address, network)}
	}
	return []Finding{Problemf("ports", "Choose another address with "+setting+".", "%v.", err)}
}

func tryListening(network, address string) error {
	if network == "udp" {
		conn, err := net.ListenPacket(network, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	ln, err := net.Listen(network, address)
	if err != nil {
		return err
	}
	return ln.Close()
}

// seedFindings looks names up and connects to the other nodes.
func seedFindings(ctx context.Context, cfg *config.Config) []Finding {
	found := make([][]Finding, len(cfg.Node.Join))
	var wg sync.WaitGroup
	for i, seed := range cfg.Node.Join {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, dialTime)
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
