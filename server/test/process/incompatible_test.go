//go:build system

package process

import (
	"encoding/json"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/proctest"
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
		replicas[i] = proctest.Start(t, proc.Spec{Program: program, Ready: proc.TCPReady(ports[i]), Env: []string{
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
	instance := exec.CommandContext(t.Context(), before)
	instance.Env = []string{"JATAH_CLUSTER_SERVERS=" + binds[2]}
	if out, err := instance.CombinedOutput(); err == nil || !strings.Contains(string(out), "incompatible") {
		t.Errorf("an instance of the old version ends with %v:\n%s", err, out)
	}
}
