// Package testnode starts nodes for tests, alone or on a network in memory.
//
// A node logs nothing unless its Config has a Logger, and it is closed when the test ends. In a synctest bubble, pass
// the bubble's own T. Each function fails the test on an error, so call it from the test's goroutine.
package testnode

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// Start returns a node that is ready and has the limits. A parent must stand before its children.
func Start(tb testing.TB, cfg jatah.Config, limits ...jatah.Limit) *jatah.Node {
	tb.Helper()
	node := Open(tb, cfg, limits...)
	waitReady(tb, node)
	return node
}

// Open is like [Start], but does not wait until the node is ready.
func Open(tb testing.TB, cfg jatah.Config, limits ...jatah.Limit) *jatah.Node {
	tb.Helper()
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	node, err := jatah.Open(tb.Context(), cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = node.Close() }) // a node that is cut off cannot hand over its keys
	for _, l := range limits {
		Limit(tb, node, l)
	}
	return node
}

// Cluster returns the nodes n1 to n<size> at Addr(1) to Addr(size), all ready and with the limits. Call it in a bubble.
func Cluster(tb testing.TB, net *simnet.Network, size int, limits ...jatah.Limit) []*jatah.Node {
	tb.Helper()
	// Probes of the failure detector outlast their node. They must end within the bubble.
	tb.Cleanup(func() { time.Sleep(time.Minute) })
	var nodes []*jatah.Node
	var seeds []string
	for i := 1; i <= size; i++ {
		cfg := jatah.Config{Node: fmt.Sprint("n", i), Transport: Transport(tb, net, Addr(i)), Join: seeds, Expect: size}
		nodes = append(nodes, Open(tb, cfg, limits...))
		seeds = append(seeds, Addr(i))
	}
	for _, node := range nodes {
		waitReady(tb, node)
	}
	return nodes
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
func Addr(i int) string { return fmt.Sprintf("10.0.0.%d:7946", i) }

// Transport returns the value for Config.Transport of the host at addr.
func Transport(tb testing.TB, net *simnet.Network, addr string) *simnet.Transport {
	tb.Helper()
	transport, err := net.Transport(addr)
	if err != nil {
		tb.Fatal(err)
	}
	return transport
}

func waitReady(tb testing.TB, node *jatah.Node) {
	tb.Helper()
	if err := node.WaitReady(tb.Context()); err != nil {
		tb.Fatal(err)
	}
}
