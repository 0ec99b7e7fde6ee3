package jatahgrpc_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// start returns a node that has the limits, and is closed when the test ends.
func start(tb testing.TB, cfg jatah.Config, limits ...jatah.Limit) *jatah.Node {
	tb.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	node, err := jatah.Start(tb.Context(), cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { node.Close() })
	for _, limit := range limits {
		node.MustDefine(limit)
	}
	return node
}

// startCluster starts the nodes n1, n2 and so on at 10.0.0.1:7946, 10.0.0.2:7946 and so on. Call it in a bubble.
func startCluster(t *testing.T, size int, limit jatah.Limit) (network *simnet.Network, nodes []*jatah.Node) {
	t.Helper()
	t.Cleanup(func() { time.Sleep(2 * time.Minute) }) // the last probes of a node must end within the bubble
	network = simnet.New(1)
	for i := 1; i <= size; i++ {
		transport, err := network.Transport(fmt.Sprintf("10.0.0.%d:7946", i))
		if err != nil {
			t.Fatal(err)
		}
		cfg := jatah.Config{Node: fmt.Sprint("n", i), Transport: transport, Join: []string{"10.0.0.1:7946"},
			TrustedProxies: []string{"none"}}
		nodes = append(nodes, start(t, cfg, limit))
	}
	time.Sleep(5 * time.Second) // for the keys to reach their owners
	return network, nodes
}
