package process

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestServeAnswersAndEndsWith0OnSIGTERM(t *testing.T) {
	besideOthers(t)
	s := startServer(t, "--node", "n1", "--limit", "api=1/h,burst=2")
	s.waitReady()
	if got := s.status("/healthz"); got != http.StatusOK {
		t.Errorf("/healthz answers %d", got)
	}
	for i, want := range []struct {
		code int
		text string
	}{{0, "allowed: api u1, cost 1; 1 left"}, {0, "allowed: api u1, cost 1; 0 left"}, {
		exitDenied, "denied: api u1, cost 1; 0 left, retry in ",
	}} {
		code, out, err := program(t, "take", "--addr", s.http, "api", "u1")
		if code != want.code || !strings.Contains(out, want.text) {
			t.Errorf("take %d: code %d, %q %q; want %d, %q", i+1, code, out, err, want.code, want.text)
		}
	}
	if code, out, err := program(t, "cluster", "--addr", s.http); code != 0 || !strings.Contains(out, "n1 *") {
		t.Errorf("cluster: code %d, %q %q", code, out, err)
	}
	if code, _, err := program(t, "forget", "--addr", s.http, "n9"); code != exitFailed ||
		!strings.Contains(err, "n9") {
		t.Errorf("forget of nobody: code %d, %q", code, err)
	}
	resp, err := http.Get("http://" + s.http + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(page), "\njatah_") || strings.Contains(string(page), "u1") {
		t.Errorf("metrics: error %v, page of %d bytes lacks jatah_ or names a key", err, len(page))
	}
	terminate(t, s)
	s.waitLog("stopped")
}

func TestReadyzSaysSoWhileTheNodeStops(t *testing.T) {
	besideOthers(t)
	s := startServer(t, "--node", "n1", "--limit", "api=1/h")
	s.waitReady()
	// A request that never ends holds the process in its last seconds.
	conn, err := net.Dial("tcp", s.http)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /v1/take HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
	s.signal(syscall.SIGTERM)
	s.waitLog("stopping")
	// /readyz turns to 503 before the port closes. A caller may miss the 503, but must not see 200.
	if got := s.status("/readyz"); got == http.StatusOK {
		t.Errorf("/readyz answers %d while the node stops", got)
	}
	s.signal(syscall.SIGTERM)
	if code := s.exitCode(); code != exitFailed {
		t.Errorf("second SIGTERM: exit code %d, want %d at once", code, exitFailed)
	}
}

func TestASecondNodeOfTheSameNameIsRejected(t *testing.T) {
	besideOthers(t)
	first := startServer(t, "--node", "twin", "--bind", "127.0.0.1:0")
	first.waitReady()
	second := launch(t, "--http", "127.0.0.1:0", "--node", "twin", "--bind", "127.0.0.1:0", "--join", first.bind)
	if code := second.exitCode(); code != exitFailed || !strings.Contains(second.text(), "twin") {
		t.Errorf("exit code %d, said %q; want %d and the name", code, second.text(), exitFailed)
	}
	first.waitReady()
	terminate(t, first)
}

func TestThreeNodesTogetherAdmitOneLimit(t *testing.T) {
	besideOthers(t)
	servers := startCluster(t, 3, "--limit", "api=50/s,burst=200,mode=strict")
	var f flood
	f.run(servers, "api", "user", time.Now(), f.untilDenied(4*time.Second))
	f.verify(t, servers, rule{"api", 50, 200, "strict", "share"})
	for _, s := range servers {
		terminate(t, s)
	}
}

func TestDemoKeepsItsPromisesAndLeavesNothingBehind(t *testing.T) {
	besideOthers(t)
	cmd := exec.Command(binary, "demo", "--keep")
	// The nodes of this demo are known by a mark in their environment.
	mark := fmt.Sprintf("DEMO_TEST_MARK=%d-%d", os.Getpid(), time.Now().UnixNano())
	cmd.Env = append(withoutSettings(os.Environ()), mark)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	var text strings.Builder
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := lines.Text()
		fmt.Fprintln(&text, line)
		if len(line) > 80 || strings.Contains(line, "\x1b") {
			t.Errorf("not a plain line of at most 80 columns: %q", line)
		}
		if addr, ok := strings.CutPrefix(line, "  export JATAH_ADDR="); ok {
			if out, err := exec.Command(binary, "health", "--addr", addr).CombinedOutput(); err != nil {
				t.Errorf("the cluster was not kept: %v\n%s", err, out)
			}
			cmd.Process.Signal(os.Interrupt)
		}
	}
	t.Log(&text)
	if err := cmd.Wait(); err != nil || !strings.Contains(text.String(), "Every promise held") {
		t.Errorf("demo did not keep its promises: %v", err)
	}
	if left := processesWith(mark); len(left) > 0 {
		t.Errorf("processes left behind: %v", left)
	}
}

func TestDemoTakesItsNodesWithItWhenInterrupted(t *testing.T) {
	besideOthers(t)
	mark := fmt.Sprintf("DEMO_TEST_MARK=%d-%d", os.Getpid(), time.Now().UnixNano())
	cmd := exec.Command(binary, "demo")
	cmd.Env = append(withoutSettings(os.Environ()), mark)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	if _, err := os.Stat("/proc/self/environ"); err != nil {
		t.Skip("needs /proc to count processes")
	}
	wait(t, "the demo and three nodes", func() bool { return len(processesWith(mark)) == 4 })
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != exitFailed {
		t.Errorf("exit code %d, want %d", code, exitFailed)
	}
	if left := processesWith(mark); len(left) > 0 {
		t.Errorf("processes left behind: %v", left)
	}
}
