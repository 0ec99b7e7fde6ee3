//go:build system

package process

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Instances that accept no inbound traffic, and know only the address of HAProxy, keep every count through the faults
// of daily operation. Each phase lasts for a number of requests, so a slow machine only makes it longer.
func TestInstancesBehindALoadBalancer(t *testing.T) {
	besideOthers(t)
	f := startBalancedFleet(t)
	f.phase("no fault", func(l *fleetLoad) { l.await(500) })
	f.phase("rolling restart", func(*fleetLoad) {
		for i, m := range f.nodes {
			terminate(t, m.server())
			f.bringBack(i, 1)
		}
	})
	f.phase("restart of the proxy", func(l *fleetLoad) {
		f.proxy.kill()
		l.cutOff.Store(true)
		wait(t, "decisions without the proxy", func() bool { return l.total().undelivered >= 100 })
		l.cutOff.Store(false)
		f.startProxy()
	})
	f.phase("1 % packet loss", func(l *fleetLoad) {
		f.apply(f.lab.Everywhere(0.01)...)
		l.await(2500)
		if f.apply() == 0 {
			t.Error("no packet was lost")
		}
	})
	f.phase("crash of the leader", func(l *fleetLoad) {
		victim := f.leader()
		l.crash(victim)
		l.awaitRecovery() // The two other servers must be enough.
		f.bringBack(victim, 1)
	})
	for i := range f.instances {
		sockets := f.command(firstInstanceHost+i, "", "ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp")
		open := regexp.MustCompile(`\S+:\d+`).FindAllString(sockets, -1)
		expect.Equal(t, "ports of an instance", open, []string{sidecarAddr})
	}
}

// The lab has three servers, then the proxy, and then the instances.
const (
	proxyHost         = 4
	firstInstanceHost = 5
	fleetSize         = 3
	sidecarAddr       = "127.0.0.1:8080"
)

// longLease gives the nodes a lease of 5 s. A server that a busy machine stalls for longer than its lease has failed,
// and may lose usage in a phase that must lose none.
const longLease = "--sync-interval=500ms"

// instanceFirewall admits only the proxy's packets on connections that the instance has opened. It is in the table
// mangle, because the lab's faults replace the table filter.
const instanceFirewall = `*mangle
-A INPUT -i eth0 -s %s -p tcp --sport 7946 ! --syn -j ACCEPT
-A INPUT -i eth0 -j DROP
COMMIT
`

// balancedFleet is three servers, HAProxy and some instances, each in its own network namespace.
type balancedFleet struct {
	*netnsCluster
	proxy     *server
	instances []*server
	loads     []*fleetLoad // of the phases so far
}

func startBalancedFleet(t *testing.T) *balancedFleet {
	needTool(t, "haproxy")
	lab := newLab(t, proxyHost+fleetSize)
	servers := startInLab(t, lab, 3, "--expect", "3", longLease, "--config", configFile(t, fleetLimits))
	f := &balancedFleet{netnsCluster: servers}
	f.startProxy()
	for i := range fleetSize {
		f.instances = append(f.instances, f.startInstance(firstInstanceHost+i))
	}
	f.awaitMembers()
	return f
}

// startProxy runs the guide's configuration, with the lab's addresses.
func (f *balancedFleet) startProxy() {
	config := regexp.MustCompile("(?m)^listen jatah\n[^`]*").FindString(repoText(f.t, "docs/how-to/deploy.md"))
	for i, seed := range f.seeds {
		config = strings.ReplaceAll(config, fmt.Sprintf("10.0.0.%d:7946", i+1), seed)
	}
	file := writeFile(f.t, f.t.TempDir(), "haproxy.cfg", config)
	f.in(proxyHost, func() { f.proxy = launchCommand(f.t, "haproxy", "-db", "-f", file) })
}

// startInstance starts a sidecar, which has only an address and the secret. The test calls it over its own loopback.
func (f *balancedFleet) startInstance(host int) (s *server) {
	proxy := f.lab.Address(proxyHost, 1)
	f.command(host, fmt.Sprintf(instanceFirewall, proxy), "iptables-restore")
	secret := f.args[slices.Index(f.args, "--secret-file")+1]
	f.in(host, func() { s = launch(f.t, "--servers", proxy+":7946", "--secret-file", secret, longLease) })
	dial := func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		enterErr := f.lab.In(host, func() { conn, err = new(net.Dialer).DialContext(ctx, network, addr) })
		if err := errors.Join(enterErr, err); err != nil {
			return nil, err
		}
		// A node closes a connection that has had no request within 5 s, and a take that is sent at that moment would
		// fail. The client may keep a new connection for later, so each one begins with a probe.
		if err := probe(conn); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
	s.http = sidecarAddr
	transport := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: fleetInFlight, IdleConnTimeout: patience}
	s.web = &http.Client{Transport: transport, Timeout: patience}
	f.t.Cleanup(s.web.CloseIdleConnections)
	return s
}

func probe(conn net.Conn) error {
	if _, err := fmt.Fprintf(conn, "HEAD /healthz HTTP/1.1\r\nHost: %s\r\n\r\n", sidecarAddr); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodHead})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func (f *balancedFleet) in(host int, do func()) {
	f.t.Helper()
	if err := f.lab.In(host, do); err != nil {
		f.t.Fatal(err)
	}
}

// command runs a program in the namespace of a host, and returns its output.
func (f *balancedFleet) command(host int, input, program string, args ...string) string {
	f.t.Helper()
	cmd := exec.CommandContext(f.t.Context(), program, args...)
	cmd.Stdin = strings.NewReader(input)
	var out []byte
	var err error
	f.in(host, func() { out, err = cmd.CombinedOutput() })
	if err != nil {
		f.t.Fatalf("%s: %v: %s", program, err, out)
	}
	return string(out)
}

// awaitMembers waits until every node is ready, has a lease, and counts all others.
func (f *balancedFleet) awaitMembers() {
	all := slices.Clone(f.instances)
	for _, m := range f.nodes {
		all = append(all, m.server())
	}
	for _, s := range all {
		s.waitReady()
		s.waitTable(len(all))
	}
}

// phase causes a fault under load on new keys, and waits for the recovery. It then checks the keys of all phases,
// because a fault must not lose or repeat earlier usage either.
func (f *balancedFleet) phase(name string, fault func(*fleetLoad)) {
	l := startFleetLoad(f)
	defer l.stop()
	l.awaitRecovery()
	fault(l)
	f.awaitMembers()
	l.awaitRecovery()
	l.await(500)
	l.stop()

	sum := l.total()
	f.t.Logf("%s: the fallback decided %d of %d requests (%.2f %%)", name, sum.fallbacks, sum.requests,
		100*float64(sum.fallbacks)/float64(sum.requests))
	l.checkDecisions()
	lost, held := l.checkUsage()
	f.t.Logf("%s: of %d admitted tokens, %d were lost, and %d more are held", name, sum.admitted, lost, held)
	for _, earlier := range f.loads {
		earlier.checkUsage()
	}
	f.loads = append(f.loads, l)
}
