// Package testnode starts nodes for tests, alone or on a network in memory.
//
// A node logs nothing unless its Config has a Logger, and it is closed when the test ends. In a synctest bubble, pass
// the bubble's own T. Each function fails the test on an error, so call it from the test's goroutine.
//
// A test of several nodes begins like this, in a bubble:
//
//	c := testnode.StartCluster(t, 3, jatah.Config{Limits: limits})
//	c.Crash(2)
//	node := c.Restart(2)
package testnode

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// Start returns a node that is ready and has the limits. A parent must stand before its children.
func Start(tb testing.TB, cfg jatah.Config, limits ...jatah.Limit) *jatah.Node {
	tb.Helper()
	node := Open(tb, cfg, limits...)
	WaitReady(tb, node)
	return node
}

// Open is like [Start], but does not wait until the node is ready.
func Open(tb testing.TB, cfg jatah.Config, limits ...jatah.Limit) *jatah.Node {
	tb.Helper()
	node, err := jatah.Open(tb.Context(), quiet(cfg))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = node.Close() }) // a node that is cut off cannot hand over its keys
	for _, l := range limits {
		Limit(tb, node, l)
	}
	return node
}

// Limit defines a limit on the node.
func Limit(tb testing.TB, node *jatah.Node, limit jatah.Limit) *jatah.Limiter {
	tb.Helper()
	limiter, err := node.Limit(limit)
	if err != nil {
		tb.Fatal(err)
	}
	return limiter
}

// Addr returns the address of host i on a network in memory. The first host is 1.
func Addr(i int) string { return fmt.Sprintf("10.0.%d.%d:7946", i/256, i%256) }

// Transport returns the value for Config.Transport of the host at addr. A test in a bubble uses a [Cluster] instead.
func Transport(tb testing.TB, net *simnet.Network, addr string) *simnet.Transport {
	tb.Helper()
	transport, err := net.Transport(addr)
	if err != nil {
		tb.Fatal(err)
	}
	return transport
}

// WaitReady returns when all the nodes decide requests. Like jatah.Start, it does not wait for backups, so that a test
// can inject its faults while they are copied.
func WaitReady(tb testing.TB, nodes ...*jatah.Node) {
	tb.Helper()
	for _, node := range nodes {
		if err := WaitDecides(tb.Context(), node); err != nil {
			tb.Fatal(err)
		}
	}
}

// WaitDecides is like [WaitReady] for one node, but returns the error. Any goroutine may call it.
func WaitDecides(ctx context.Context, node *jatah.Node) error {
	select {
	case <-node.Engine().Ready():
	case <-node.Done():
	case <-ctx.Done():
	}
	for !Decides(node) { // it may still read state files
		if err := cmp.Or(node.Err(), ctx.Err()); err != nil {
			return fmt.Errorf("%w: %w", node.Ready(), err)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// Decides reports whether a node is ready, or waits only for backups.
func Decides(node *jatah.Node) bool { return errs.Decides(node.Ready()) }

func quiet(cfg jatah.Config) jatah.Config {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return cfg
}
