//go:build system

package process

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var (
	withThrottling = flag.Bool("throttle", false, "stop nodes for 85 ms of each 100; needs root and idle cores")
	unannounced    = flag.Bool("unannounced", false, "with -throttle: the nodes find no CPU limit, so the test fails")
)

// Each node runs for 15 ms at a time. A busy machine may not give it those, which is a real stall, so the test runs
// only when it is asked for:
//
//	go test -count=1 -tags system ./server/test/process -run TestThrottledNodes -throttle
func TestThrottledNodesAdmitNoExtraToken(t *testing.T) {
	if !*withThrottling {
		t.Skip("runs with -throttle")
	}
	nodes := startWithCPULimits(t, 3, "--limit", "minute=100/min", "--limit", "year=100/year")
	for _, throttled := range []int{3, 1} {
		t.Run(fmt.Sprint(throttled, " of 3"), func(t *testing.T) {
			for _, s := range nodes[:throttled] {
				throttle(t, s)
				time.Sleep(33 * time.Millisecond) // no two nodes run at once, so each message waits
			}
			for user := range 10 {
				key, began := fmt.Sprint("user", user, "of", throttled), time.Now()
				passed := sendThreeBursts(t, nodes, "minute", key)
				expect.InRange(t, "passed under 100/min", passed, 100, 100+int(100*time.Since(began)/time.Minute))
				expect.Equal(t, "passed under 100/year", sendThreeBursts(t, nodes, "year", key), 100)
			}
		})
	}
}

// throttle stops a node for 85 ms of each 100, until the test ends.
func throttle(t *testing.T, s *server) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := launchkit.Throttle(t.Context(), s.Process, 85*time.Millisecond); err != nil {
			t.Error(err)
		}
	})
}

// sendThreeBursts spreads 300 takes over the nodes, and returns how many have passed. They come within a quarter of a
// second, so that a node spends its allowance while the owner recalls it.
func sendThreeBursts(t *testing.T, nodes []*server, limit, key string) int {
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}}
	defer web.CloseIdleConnections()
	var passed, fallbacks atomic.Int32
	var callers sync.WaitGroup
	for i := range 300 {
		callers.Go(func() {
			time.Sleep(time.Duration(i) * time.Second / 1200)
			d, err := nodes[i%len(nodes)].request(web, limit, key)
			if err != nil {
				t.Error(err)
			}
			if d.OK {
				passed.Add(1)
			}
			if d.Source == "fallback" {
				fallbacks.Add(1)
			}
		})
	}
	callers.Wait()
	t.Logf("%s of %s: %d takes have passed, and the fallback has decided %d", key, limit, passed.Load(), fallbacks.Load())
	return int(passed.Load())
}

// startWithCPULimits is like startCluster, for nodes that find a CPU limit.
func startWithCPULimits(t *testing.T, n int, args ...string) (all []*server) {
	t.Helper()
	addresses := proctest.Addresses(t, 2*n)
	for i := range n {
		own := []string{"serve", "--node", fmt.Sprint("n", i+1), "--http", addresses[n+i], "--bind", addresses[i],
			"--join", addresses[0], "--expect", fmt.Sprint(n)}
		spec := proc.Spec{Program: binary, Args: append(own, args...), Env: proctest.WithoutSettings(os.Environ())}
		if !*unannounced {
			spec = launchkit.WithCPULimit(spec)
		}
		p := proctest.Start(t, spec)
		all = append(all, &server{Process: p, t: t, http: addresses[n+i], web: http.DefaultClient})
	}
	for _, s := range all {
		s.waitReady()
		s.waitTable(n)
	}
	return all
}
