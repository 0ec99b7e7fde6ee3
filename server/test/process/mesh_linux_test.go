//go:build system

package process

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// These tests put a real Envoy in front of each cluster port, set up as Istio's sidecar is for a port that is declared
// as TCP. In its default mode, the sidecar waits without a timeout until it can tell whether a connection is TLS.

const (
	meshCluster = `
  - name: to$BIND
    load_assignment:
      cluster_name: to$BIND
      endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: $BIND}}}}]}]`
	plainTCP = `
  - address: {socket_address: {address: 127.0.0.1, port_value: $PROXY}}
    filter_chains:
    - filters:
      - name: tcp
        typed_config: {"@type": $FILTERS.network.tcp_proxy.v3.TcpProxy, stat_prefix: tcp, cluster: to$BIND}`
	meshTCP = plainTCP + `
    listener_filters_timeout: 0s
    listener_filters:
    - name: tls
      typed_config: {"@type": $FILTERS.listener.tls_inspector.v3.TlsInspector}`
	// A sidecar lets UDP pass by. Here the addresses differ, so Envoy has to forward it.
	meshUDP = `
  - address: {socket_address: {address: 127.0.0.1, port_value: $PROXY, protocol: UDP}}
    listener_filters:
    - name: udp
      typed_config: {"@type": $FILTERS.udp.udp_proxy.v3.UdpProxyConfig, stat_prefix: udp, cluster: to$BIND}`
)

// startMesh runs Envoy with the given listeners at each of proxies, which leads to the same entry of binds.
func startMesh(t *testing.T, listener string, binds, proxies []string) {
	var listeners, clusters string
	for i := range binds {
		_, bind, _ := net.SplitHostPort(binds[i])
		_, proxy, _ := net.SplitHostPort(proxies[i])
		r := strings.NewReplacer("$BIND", bind, "$PROXY", proxy, "$FILTERS", "type.googleapis.com/envoy.extensions.filters")
		listeners += r.Replace(listener)
		clusters += r.Replace(meshCluster)
	}
	config := "static_resources:\n  listeners:" + listeners + "\n  clusters:" + clusters + "\n"
	launchCommand(t, needTool(t, "envoy"), "-c", writeFile(t, t.TempDir(), "envoy.yaml", config),
		"--concurrency", "1", "--disable-hot-restart", "-l", "warn")
	wait(t, "Envoy", func() bool {
		conn, err := net.Dial("tcp", proxies[len(proxies)-1])
		return err == nil && conn.Close() == nil
	})
}

// launchMember runs a server or an instance with a limit of 10, and does not wait for its cluster.
func launchMember(t *testing.T, program string, args ...string) *server {
	s := launchCommand(t, program, append([]string{"serve", "--log-format", "json", "--http", "127.0.0.1:0",
		"--limit", "api=10/h", patient}, args...)...)
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	return s
}

// launchProxied runs one server of each program. They know each other only by the addresses of their proxies.
func launchProxied(t *testing.T, binds, proxies []string, programs ...string) (all []*server) {
	for i, program := range programs {
		all = append(all, launchMember(t, program, "--node", fmt.Sprint("n", i+1), "--bind", binds[i],
			"--advertise", proxies[i], "--join", strings.Join(proxies, ","), "--expect", fmt.Sprint(len(programs)),
			"--profile", "lan"))
	}
	for _, s := range all {
		s.waitReady()
		s.waitTable(len(all))
	}
	return all
}

func wantOneLimit(t *testing.T, nodes []*server) {
	t.Helper()
	for _, s := range nodes {
		s.waitTable(len(nodes))
	}
	allowed := 0
	for i := range 30 {
		if nodes[i%len(nodes)].decided("api", "ada").OK {
			allowed++
		}
	}
	expect.Equal(t, "allowed of 30", allowed, 10)
}

func TestAClusterFormsBehindTheProxiesOfAMesh(t *testing.T) {
	besideOthers(t)
	for name, listener := range map[string]string{"with UDP": meshTCP + meshUDP, "tunnels": meshTCP} {
		t.Run(name, func(t *testing.T) {
			addresses := proctest.Addresses(t, 6)
			binds, proxies := addresses[:3], addresses[3:]
			startMesh(t, listener, binds, proxies)
			servers := launchProxied(t, binds, proxies, binary, binary, binary)
			// The instance knows one server, which splices its streams to the others through their proxies.
			instance := launchMember(t, binary, "--servers", proxies[0])
			wantOneLimit(t, append(servers, instance))
			for range 5 { // the doctor sends a long message over each link
				if _, report := program(t, "doctor", "--addr", servers[0].http); strings.Contains(report, "is closed") {
					t.Errorf("the doctor has found a closed link:\n%s", report)
				}
			}
		})
	}
}

// Without UDP, each version dials and accepts tunnels, probes, the streams of instances and splices.
func TestTheLastReleaseConnectsInBothDirections(t *testing.T) {
	besideOthers(t)
	old, addresses := proctest.BuildLastRelease(t, "../../.."), proctest.Addresses(t, 6)
	binds, proxies := addresses[:3], addresses[3:]
	startMesh(t, plainTCP, binds, proxies)
	nodes := launchProxied(t, binds, proxies, binary, old, binary)
	for _, program := range []string{binary, old} {
		for _, address := range proxies[:2] {
			nodes = append(nodes, launchMember(t, program, "--servers", address))
		}
	}
	wantOneLimit(t, nodes)
}
