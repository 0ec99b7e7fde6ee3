//go:build system

package process

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/netlab"
)

// shellIn runs a command line on a host of the lab.
func shellIn(t *testing.T, lab *netlab.Lab, host int, line string) {
	t.Helper()
	err := lab.In(host, func() {
		if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", line, err, out)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// launchWithHosts runs a server on a host of the lab, with that text as its /etc/hosts.
func launchWithHosts(t *testing.T, lab *netlab.Lab, host int, hosts string, args ...string) (s *server) {
	t.Helper()
	command := []string{"--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`,
		writeFile(t, t.TempDir(), "hosts", hosts), binary, "serve", "--node", fmt.Sprint("n", host), "--insecure",
		"--http", "0.0.0.0:8080", "--insecure-http", "--limit", "api=10/day,fallback=wait"}
	if err := lab.In(host, func() { s = launchCommand(t, "unshare", append(command, args...)...) }); err != nil {
		t.Fatal(err)
	}
	s.http = lab.Address(host, 1) + ":8080"
	s.web = &http.Client{Transport: &http.Transport{DialContext: lab.Dial, DisableKeepAlives: true}}
	return s
}

// expectOneLimit checks that the servers form one cluster, and together admit the limit once.
func expectOneLimit(t *testing.T, servers []*server) {
	t.Helper()
	for _, s := range servers {
		s.waitReady()
		s.waitTable(len(servers))
	}
	admitted := 0
	for i := range 10 * len(servers) {
		if servers[i%len(servers)].decided("api", "ada").OK {
			admitted++
		}
	}
	expect.Equal(t, "admitted", admitted, 10)
}

// Each node spells its address in another way: as the chart does, as the guides do, without a host, and for IPv6.
func TestHostsWithOnlyIPv6(t *testing.T) {
	besideOthers(t)
	lab := newLab(t, 4)
	const enable = "echo 0 >/proc/sys/net/ipv6/conf/all/disable_ipv6 && "
	shellIn(t, lab, netlab.Hub, enable+"ip addr add fd00::100/64 dev br0 nodad")
	chart := regexp.MustCompile(`CLUSTER_BIND, value: "(.*?)"`).
		FindStringSubmatch(repoText(t, "deploy/kubernetes/jatah.yaml"))[1]
	var servers []*server
	for i, args := range [][]string{
		{"--bind", chart, "--advertise", "fd00::1"}, {"--bind", "0.0.0.0:7946"}, {"--bind", ":7946"}, {"--bind", "[::]:7946"},
	} {
		ip := fmt.Sprint("fd00::", i+1)
		shellIn(t, lab, i+1, enable+"ip -4 addr flush dev eth0 && ip addr add "+ip+"/64 dev eth0 nodad")
		s := launchWithHosts(t, lab, i+1, "fd00::1 peers\nfd00::2 peers\nfd00::3 peers\nfd00::4 peers\n",
			append(args, "--join", "peers", "--expect", "4")...)
		s.http = net.JoinHostPort(ip, "8080")
		servers = append(servers, s)
	}
	expectOneLimit(t, servers)
}

// Debian resolves a host's own name to 127.0.1.1. That name works in join, and is rejected in bind and advertise.
func TestHostsWhoseOwnNameIsLoopback(t *testing.T) {
	besideOthers(t)
	lab := newLab(t, 2)
	start := func(host int, args ...string) *server {
		other := 3 - host
		hosts := fmt.Sprintf("127.0.1.1 h%d\n%s h%d\n", host, lab.Address(other, 1), other)
		return launchWithHosts(t, lab, host, hosts, append(args, "--join", "h1,h2")...)
	}
	for _, args := range [][]string{{"--bind", "h1:7946"}, {"--bind", ":7946", "--advertise", "h1"}} {
		if s := start(1, args...); s.exitCode() != exitFailed || !expect.InOrder(s.Log(), "h1 ... 127.0.1.1") {
			t.Errorf("%v: want a failure that names the address, got:\n%s", args, s.Log())
		}
	}
	expectOneLimit(t, []*server{start(1, "--bind", ":7946"), start(2, "--bind", ":7946")})
}
