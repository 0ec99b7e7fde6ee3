//go:build system

package process

import (
	"encoding/json"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// buildIncompatible builds a program of this repository with a protocol version that no other build speaks.
func buildIncompatible(t *testing.T, dir string) (path string) {
	const file = "cluster/config.go"
	source := repoText(t, file)
	changed := regexp.MustCompile(`const protocolVersion = \d+`).ReplaceAllString(source, "const protocolVersion = 255")
	if changed == source {
		t.Fatalf("%s does not declare protocolVersion", file)
	}
	temp := t.TempDir()
	overlay, _ := json.Marshal(map[string]any{
		"Replace": map[string]string{file: proctest.WriteFile(t, temp, "config.go", changed)},
	})
	path = filepath.Join(temp, "incompatible")
	build := exec.Command("go", "build", "-overlay", proctest.WriteFile(t, temp, "overlay.json", string(overlay)),
		"-o", path, "./"+dir)
	build.Dir = "../../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", dir, err, out)
	}
	return path
}

// A service upgrades Jatah by many versions at once, and replaces its two replicas one at a time. That costs the
// counts, but every replica starts, and the new replicas share their limit long before Grace would end.
func TestARolloutAcrossIncompatibleVersionsCostsOnlyTheCounts(t *testing.T) {
	needProcesses(t)
	before, after := buildProgram(t, "examples/service"), buildIncompatible(t, "examples/service")
	addresses := proctest.Addresses(t, 8)
	binds, ports := addresses[:4], addresses[4:]
	replicas := make([]*proc.Process, len(binds))
	start := func(i int, program string) {
		_, port, _ := net.SplitHostPort(ports[i])
		replicas[i] = proctest.Start(t, proc.Spec{Program: program, Ready: launchkit.TCPReady(ports[i]), Env: []string{
			"PORT=" + port, "JATAH_NODE=web-" + port, "JATAH_CLUSTER_GRACE=1h",
			"JATAH_CLUSTER_BIND=" + binds[i], "JATAH_CLUSTER_JOIN=" + strings.Join(binds, ","),
		}})
	}
	stop := func(i int) {
		expect.Is(t, "signal", replicas[i].Signal(syscall.SIGTERM), nil)
		expect.Equal(t, "exit code", proctest.ExitCode(t, replicas[i]), 0)
	}
	start(0, before)
	start(1, before)
	tokensLeft(t, ports[0])
	tokensLeft(t, ports[1])

	start(2, after)
	if log := replicas[2].Log(); !strings.Contains(log, "skipping a node with an incompatible version") {
		t.Errorf("the first new replica does not say why it counts separately:\n%s", log)
	}
	expect.Equal(t, "tokens left at the first new replica", tokensLeft(t, ports[2]), 9)
	stop(0)
	start(3, after)
	tokensLeft(t, ports[1]) // the last old replica still answers
	stop(1)

	// The limit refills a token every six seconds, so spend it at one replica, and ask the other at once.
	proctest.Wait(t, "the new replicas to share their limit", func() bool {
		for tokensLeft(t, ports[2]) > 0 {
		}
		return tokensLeft(t, ports[3]) == 0 && !strings.Contains(replicas[3].Log(), "without a cluster")
	})

	// A server and an instance cannot do their work beside the new version, so they still refuse to start.
	expectCommand(t, 1, "incompatible", "serve", "--http", "127.0.0.1:0", "--bind", binds[0], "--join", binds[2])
	expectInstanceFails(t, before, binds[2], "incompatible")
}

// expectInstanceFails runs examples/service as an instance of the given server.
func expectInstanceFails(t *testing.T, service, server, says string) {
	t.Helper()
	p := proctest.Start(t, proc.Spec{Program: service, Env: []string{"PORT=0", "JATAH_CLUSTER_SERVERS=" + server}})
	if code := proctest.ExitCode(t, p); code != 1 || !strings.Contains(p.Log(), says) {
		t.Errorf("the instance ends with code %d, want 1 and %q:\n%s", code, says, p.Log())
	}
}

// The metadata of protocol 24 has other fields than today's, so neither build can read the other's.
func TestABuildWithUnreadableMetadataIsRecognized(t *testing.T) {
	needProcesses(t)
	const commit = "1dbd60acf01e2599c1198975cc8925b42edaa39c"
	old := proctest.BuildCommit(t, "../../..", commit, "./cmd/jatah", "./examples/service")
	oldJatah, oldService := filepath.Join(old, "jatah"), filepath.Join(old, "service")
	service := buildProgram(t, "examples/service")
	serve := func(program, bind string, more ...string) *server {
		args := []string{"serve", "--log-format", "json", "--node", bind, "--http", "127.0.0.1:0", "--bind", bind}
		s := launchCommand(t, program, append(args, append(more, "--state-dir", t.TempDir())...)...)
		s.http, _ = s.waitLog("answering HTTP")["http"].(string)
		return s
	}
	startPeer := func(program, bind, seed string) (p *proc.Process, address string) {
		address = proctest.Addresses(t, 1)[0]
		_, port, _ := net.SplitHostPort(address)
		return proctest.Start(t, proc.Spec{Program: program, Ready: launchkit.TCPReady(address), Env: []string{
			"PORT=" + port, "JATAH_NODE=web-" + port, "JATAH_CLUSTER_BIND=" + bind, "JATAH_CLUSTER_JOIN=" + seed,
		}}), address
	}
	const says = "24 there, so the nodes are incompatible"

	t.Log("this build starts beside an old server")
	binds := proctest.Addresses(t, 6)
	serve(oldJatah, binds[0]).waitReady()
	expectCommand(t, 1, says, "serve", "--http", "127.0.0.1:0", "--bind", binds[1], "--join", binds[0])
	peer, address := startPeer(service, binds[2], binds[0])
	expect.Equal(t, "tokens left at the peer", tokensLeft(t, address), 9)
	if log := peer.Log(); !expect.InOrder(log, "skipping a node ... "+says) {
		t.Errorf("the peer does not say why it counts separately:\n%s", log)
	}

	t.Log("the old build starts beside a server of this one")
	current := serve(binary, binds[3])
	current.waitReady()
	expectInstanceFails(t, oldService, binds[3], "incompatible")
	// An old server or peer ignores what it cannot read, so only this build can report the second cluster.
	serve(oldJatah, binds[4], "--join", binds[3])
	startPeer(oldService, binds[5], binds[3])
	for _, bind := range binds[4:] {
		wait(t, "a warning of the node at "+bind, func() bool {
			return strings.Contains(current.Log(), "at "+bind+")")
		})
	}
	if log := current.Log(); !expect.InOrder(log, "rejected an incompatible node ... "+says) {
		t.Errorf("the server does not name the versions:\n%s", log)
	}
}

// Nothing refuses the release before the last, because it has the same protocol version and places keys alike. So it
// must count right for a user who skips a release, both as a server and as an instance.
func TestASkippedReleaseNeverJoinsAndMiscounts(t *testing.T) {
	needProcesses(t)
	const commit = "e966ea03443928bde58f4cae9815983565cc1dea"
	old := filepath.Join(proctest.BuildCommit(t, "../../..", commit, "./cmd/jatah"), "jatah")
	u := newMixedCluster(t, proctest.Addresses(t, 3), 2)
	u.startAll(old)
	u.roll(binary)
	u.roll(old)
	u.wantSmallQuotasExact()
	for i := range slices.Backward(u.nodes) {
		u.stop(i)
	}
}
