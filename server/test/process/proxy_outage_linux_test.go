//go:build system

package process

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Traefik cannot try another node, so it depends on the sidecar most.
func TestASidecarKeepsLimitingWithoutServers(t *testing.T) {
	besideOthers(t)
	traefik := installedProxy(t, "traefik")
	config := configFile(t, recipeBlocks(t, "Start a test node", "yaml")[0]) // two requests per hour
	servers := startCluster(t, 3, "--config", config)
	sidecar := startServer(t, "--config", config, "--servers", servers[0].bind+","+servers[1].bind+","+servers[2].bind)
	sidecar.waitTable(4)
	f := traefik.start(t, []*server{sidecar}, startApp(t))

	limitsVisitor := func(from string) {
		for i := range 10 {
			want := http.StatusOK
			if i >= 2 {
				want = http.StatusTooManyRequests
			}
			f.send(from, "GET", "/", "").expect(t, fmt.Sprintf("%s, request %d", from, i), want, nil)
		}
		expect.Equal(t, "the sidecar's /readyz", sidecar.status("/readyz"), http.StatusOK)
	}
	for _, s := range servers {
		s.kill()
	}
	limitsVisitor("127.0.0.3")
	wait(t, "the end of the sidecar's lease", func() bool {
		var view struct {
			Lease float64 `json:"lease_ms"`
		}
		return sidecar.read("/v1/cluster", &view) == nil && view.Lease <= 0
	})
	limitsVisitor("127.0.0.4")
}

// Caddy does not remember which nodes a request has tried, so its retries must outlast the health check.
func TestCaddyOutlastsFrozenNodes(t *testing.T) {
	besideOthers(t)
	caddy := installedProxy(t, "caddy")
	nodes := startNodesBehindProxy(t)
	f := caddy.start(t, nodes, startApp(t))
	for _, s := range nodes[:2] {
		s.signal(syscall.SIGSTOP)
		t.Cleanup(s.kill)
	}
	t.Cleanup(nodes[2].kill) // It would wait to hand over its keys.
	var visitors sync.WaitGroup
	for range 30 {
		// The path is exempt, so the remaining node answers without the others.
		visitors.Go(func() { f.send("127.0.0.2", "GET", "/health", "").expect(t, "a visit", http.StatusOK, nil) })
	}
	visitors.Wait()
}

func installedProxy(t *testing.T, name string) proxy {
	t.Helper()
	needTool(t, name)
	return proxies[slices.IndexFunc(proxies, func(p proxy) bool { return p.name == name })]
}
