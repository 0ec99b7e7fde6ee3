package examples

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// limit is the limit under test. Put your own here.
var limit = jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 30}

var addrs = []string{"10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"}

func TestLimitHoldsWhileANodeIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		limiters := startCluster(t, network)
		start := time.Now()

		allowed := sendTraffic(t, limiters, 5*time.Second)
		network.Isolate(addrs[2])
		allowed += sendTraffic(t, limiters, 10*time.Second)
		network.Heal()
		allowed += sendTraffic(t, limiters, 30*time.Second)

		want := 30 + int(10*time.Since(start).Seconds()) // burst + rate × time
		const share = (30 + 10*10) / 3                   // what one node of three may allow by itself in ten seconds
		if allowed > want+share || allowed < want*3/4 {
			t.Errorf("mallory got %d requests through, want about %d", allowed, want)
		}
	})
}

// sendTraffic sends requests to the nodes in turn. Ada stays within the limit and must never be refused.
// Mallory sends five times the limit. The result is the number of Mallory's requests that were allowed.
func sendTraffic(t *testing.T, limiters []*jatah.Limiter, span time.Duration) (allowed int) {
	t.Helper()
	for i, end := 0, time.Now().Add(span); time.Now().Before(end); i++ {
		limiter := limiters[i%len(limiters)]
		if limiter.Take(t.Context(), "mallory", 1).OK {
			allowed++
		}
		if i%25 == 0 {
			if d := limiter.Take(t.Context(), "ada", 1); !d.OK {
				t.Errorf("ada was refused: %v", d)
			}
		}
		time.Sleep(20 * time.Millisecond) // Time in a bubble is virtual, so sleeping costs nothing.
	}
	return allowed
}

// startCluster starts a node at each address and returns the limiter of each node.
func startCluster(t *testing.T, network *simnet.Network) (limiters []*jatah.Limiter) {
	t.Helper()
	// A bubble must end without goroutines, and the last probes of a closed node need time to expire.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	for i, addr := range addrs {
		transport, err := network.Transport(addr)
		if err != nil {
			t.Fatal(err)
		}
		node, err := jatah.Start(t.Context(), jatah.Config{
			Node:      fmt.Sprint("n", i+1),
			Transport: transport,
			Join:      addrs[:i],
			Logger:    slog.New(slog.NewTextHandler(t.Output(), nil)).With("at", addr),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := node.Close(); err != nil {
				t.Error(err)
			}
		})
		limiter, err := node.Define(limit)
		if err != nil {
			t.Fatal(err)
		}
		limiters = append(limiters, limiter)
	}
	return limiters
}
