package process

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestServeAnswersAndEndsWith0OnSIGTERM(t *testing.T) {
	besideOthers(t)
	s := startServer(t, "--node", "n1", "--limit", "api=1/h")
	s.waitReady()
	expect.Equal(t, "status of /healthz", s.status("/healthz"), http.StatusOK)
	expectCommand(t, 0, "allowed: api u1, cost 1; 0 left", "take", "--addr", s.http, "api", "u1")
	expectCommand(t, exitDenied, "denied: api u1, cost 1; 0 left, retry in ", "take", "--addr", s.http, "api", "u1")
	expectCommand(t, 0, "n1 *", "cluster", "--addr", s.http)
	expectCommand(t, exitFailed, "n9", "forget", "--addr", s.http, "n9")
	if page := s.expect("GET", "/metrics", "", 200, "\njatah_"); strings.Contains(page, "u1") {
		t.Errorf("the metrics name the key u1:\n%s", page)
	}
	terminate(t, s)
	s.waitLog("closed, and discarded the counts")
	s.waitLog("stopped")
}

func TestReadyzSaysSoWhileTheNodeStops(t *testing.T) {
	besideOthers(t)
	s := startServer(t, "--node", "n1", "--limit", "api=1/h")
	s.waitReady()
	// A request that never ends holds the process in its last seconds.
	conn := (&front{t, s.http}).dial("127.0.0.1")
	fmt.Fprintf(conn, "POST /v1/take HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
	s.signal(syscall.SIGTERM)
	s.waitLog("stopping")
	// /readyz turns to 503 before the port closes. A caller may miss the 503, but must not see 200.
	if got := s.status("/readyz"); got == http.StatusOK {
		t.Errorf("/readyz answers %d while the node stops", got)
	}
	s.signal(syscall.SIGTERM)
	expect.Equal(t, "exit code after a second SIGTERM", s.exitCode(), exitFailed)
}

func TestASecondNodeOfTheSameNameIsRejected(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	first := startServer(t, "--node", "twin", "--bind", "127.0.0.1:0")
	first.waitReady()
	second := launch(t, "--http", "127.0.0.1:0", "--node", "twin", "--bind", "127.0.0.1:0", "--join", first.bind)
	if code := second.exitCode(); code != exitFailed || !strings.Contains(second.Log(), "twin") {
		t.Errorf("exit code %d, said %q; want %d and the name", code, second.Log(), exitFailed)
	}
	first.waitReady()
	terminate(t, first)
}

func TestDemoTakesItsNodesWithItWhenInterrupted(t *testing.T) {
	besideOthers(t)
	if _, err := os.Stat("/proc/self/environ"); err != nil {
		t.Skip("needs /proc to count processes")
	}
	mark := fmt.Sprintf("DEMO_TEST_MARK=%d-%d", os.Getpid(), time.Now().UnixNano())
	demo := launchCommand(t, "env", mark, binary, "demo")
	wait(t, "the demo and three nodes", func() bool { return len(processesWith(mark)) == 4 })
	demo.signal(os.Interrupt)
	expect.Equal(t, "exit code", demo.exitCode(), exitFailed)
	expect.Equal(t, "processes left behind", processesWith(mark), nil)
}

func TestCommandNodeHasTheFlagsOfServe(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	s := launchCommand(t, buildProgram(t, "cmd/node"), "--log-format", "json", "--http", "127.0.0.1:0",
		"--limit", "api=1/h")
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.waitReady()
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		s.expect("POST", "/v1/take", `{"limit":"api","key":"ada"}`, want, "")
	}
}
