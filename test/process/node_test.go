package process

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proc"
	"github.com/jatah-io/jatah/server/cli"
)

type decision = client.Decision

// The tests below run the real binary as real processes on loopback. They wait
// for conditions, generously, and never assert how fast this machine is.

// The exit codes of the program.
const (
	exitFailed = 1
	exitDenied = 3
)

// patience is how long a condition may take before a test gives up.
const patience = 30 * time.Second

// binary is the program under test: this test binary under the name jatah, which saves building another.
var binary string

// sideBySide is the default of -parallel for the tests with processes. They mostly wait. With more of them, two cores
// would delay the nodes too often.
const sideBySide = "4"

// programs are on the PATH of the tests. Each is a copy of the test binary.
var programs = map[string]func(){"jatah": func() { os.Exit(cli.Main()) }}

func TestMain(m *testing.M) { testscript.Main(suite{m}, programs) }

// suite runs the tests once testscript has put jatah on the PATH.
type suite struct{ m *testing.M }

func (s suite) Run() int {
	flag.Set("test.parallel", sideBySide) // Run parses the command line later, so that takes precedence.
	var err error
	if binary, err = exec.LookPath("jatah"); err == nil {
		if code := s.m.Run(); code != 0 {
			return code
		}
		err = goleak.Find()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// spareTime is how long a client keeps an idle connection. A client under load dials connections that it may never use.
// A node closes those after 5 s, and a request that is sent at that moment would fail.
const spareTime = 3 * time.Second

// besideOthers lets a test with processes run while others do. Each has ports, networks and files of its own.
func besideOthers(t *testing.T) {
	t.Helper()
	needProcesses(t)
	t.Parallel()
}

func needProcesses(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs processes; left out with -short")
	}
}

// lastingPorts returns loopback addresses for servers that stop and come back. The ports are outside the ephemeral
// range, so they stay free meanwhile.
func lastingPorts(t *testing.T, n int) (all []string) {
	t.Helper()
	all, err := proc.Addresses(n)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// server is a process of `serve`.
type server struct {
	t      *testing.T
	cmd    *exec.Cmd
	exited chan struct{}
	http   string
	bind   string
	web    *http.Client // reaches it; another one when it lives in a network of its own

	mu  sync.Mutex
	log []map[string]any
	raw bytes.Buffer
}

// startServer runs serve on free ports and waits until it has joined.
func startServer(t *testing.T, args ...string) *server {
	t.Helper()
	s := launch(t, append([]string{"--http", "127.0.0.1:0"}, args...)...)
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.bind, _ = s.waitLog("joined")["cluster"].(string)
	if s.http == "" || strings.HasSuffix(s.http, ":0") || s.bind == "" || strings.HasSuffix(s.bind, ":0") {
		t.Fatalf("the log does not tell the real addresses: http %q, cluster %q", s.http, s.bind)
	}
	return s
}

// launch runs serve with JSON logs and does not wait.
func launch(t *testing.T, args ...string) *server {
	t.Helper()
	return launchCommand(t, exec.Command(binary, append([]string{"serve", "--log-format", "json"}, args...)...))
}

// launchCommand runs a command that starts serve with JSON logs.
func launchCommand(t *testing.T, cmd *exec.Cmd) *server {
	t.Helper()
	s := &server{t: t, cmd: cmd, exited: make(chan struct{}), web: http.DefaultClient}
	s.cmd.Env = withoutSettings(os.Environ())
	pipe, err := s.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		for lines := bufio.NewScanner(pipe); lines.Scan(); {
			s.addLine(lines.Bytes())
		}
		s.cmd.Wait()
		close(s.exited)
	}()
	t.Cleanup(func() {
		s.kill()
		if t.Failed() {
			t.Logf("log of %q:\n%s", cmd.Args, s.text())
		}
	})
	return s
}

func (s *server) addLine(line []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.raw.Write(line)
	s.raw.WriteByte('\n')
	var entry map[string]any
	if json.Unmarshal(line, &entry) == nil {
		s.log = append(s.log, entry)
	}
}

func (s *server) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.raw.String()
}

func (s *server) findLog(message string) map[string]any {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range s.log {
		if text, _ := entry["msg"].(string); strings.HasPrefix(text, message) {
			return entry
		}
	}
	return nil
}

// waitLog is the first log entry whose message begins so.
func (s *server) waitLog(message string) map[string]any {
	s.t.Helper()
	wait(s.t, fmt.Sprintf("the log says %q (so far:\n%s)", message, s.text()), func() bool {
		select {
		case <-s.exited:
			if s.findLog(message) == nil {
				s.t.Fatalf("the process ended before it said %q:\n%s", message, s.text())
			}
		default:
		}
		return s.findLog(message) != nil
	})
	return s.findLog(message)
}

func (s *server) kill() {
	s.cmd.Process.Kill()
	<-s.exited
}

func (s *server) signal(sig os.Signal) {
	s.t.Helper()
	if err := s.cmd.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

// exitCode waits for the end of the process.
func (s *server) exitCode() int {
	s.t.Helper()
	select {
	case <-s.exited:
	case <-time.After(patience):
		s.t.Fatalf("the process does not end:\n%s", s.text())
	}
	return s.cmd.ProcessState.ExitCode()
}

func (s *server) waitReady() {
	s.t.Helper()
	wait(s.t, "readiness", func() bool { return s.status("/readyz") == http.StatusOK })
}

// status is the status of a GET, 0 without an answer.
func (s *server) status(path string) int {
	resp, err := s.web.Get("http://" + s.http + path)
	if err != nil {
		return 0
	}
	io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	return resp.StatusCode
}

// wait polls a condition until it holds.
func wait(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(patience); !condition(); {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

// startCluster runs n nodes that have found each other and are ready.
func startCluster(t *testing.T, n int, args ...string) []*server {
	t.Helper()
	var all []*server
	for i, bind := range lastingPorts(t, n) {
		own := append([]string{"--node", fmt.Sprintf("n%d", i+1), "--bind", bind, "--expect", fmt.Sprint(n)}, args...)
		if i > 0 {
			own = append(own, "--join", all[0].bind)
		}
		all = append(all, startServer(t, own...))
	}
	for _, s := range all {
		s.waitReady()
		wait(t, "all members being seen", func() bool { return len(s.members("alive")) == n })
		s.waitTable(n)
	}
	return all
}

// waitTable waits until the node has a lease and a table of n members.
func (s *server) waitTable(n int) {
	s.t.Helper()
	wait(s.t, fmt.Sprintf("a lease and a table of %d at %s", n, s.http), func() bool {
		var view struct {
			K     int
			Lease float64 `json:"lease_ms"`
		}
		return s.read("/v1/cluster", &view) == nil && view.K == n && view.Lease > 0
	})
}

// read asks the node and reads its answer.
func (s *server) read(path string, into any) error {
	resp, err := s.web.Get("http://" + s.http + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

// members are the names of the members in a state.
func (s *server) members(state string) []string {
	var view client.Cluster
	if s.read("/v1/cluster", &view) != nil {
		return nil
	}
	var names []string
	for _, m := range view.Members {
		if m.State == state {
			names = append(names, m.Name)
		}
	}
	return names
}

// errUnavailable is the status 503: the node is not ready, or it cannot decide the request.
var errUnavailable = errors.New("status 503")

// request takes one token over HTTP.
func (s *server) request(client *http.Client, limit, key string) (decision, error) {
	body := fmt.Sprintf(`{"limit":%q,"key":%q}`, limit, key)
	resp, err := client.Post("http://"+s.http+"/v1/take", "application/json", strings.NewReader(body))
	if err != nil {
		return decision{}, err
	}
	defer resp.Body.Close()
	var d decision
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusServiceUnavailable {
		return d, fmt.Errorf("%w: %s", errUnavailable, answer)
	}
	if err == nil && resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusTooManyRequests {
		err = fmt.Errorf("status %s: %s", resp.Status, answer)
	}
	return d, errors.Join(err, json.Unmarshal(answer, &d))
}

// program runs the binary to its end.
func program(t *testing.T, args ...string) (code int, out, err string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(binary, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = withoutSettings(os.Environ()), &stdout, &stderr
	if e := cmd.Run(); e != nil && cmd.ProcessState == nil {
		t.Fatal(e)
	}
	return cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()
}

func terminate(t *testing.T, s *server) {
	t.Helper()
	s.signal(syscall.SIGTERM)
	if code := s.exitCode(); code != 0 {
		t.Errorf("SIGTERM: exit code %d", code)
	}
}

// owner waits until the node knows the owner of a key, and returns that owner.
func (s *server) owner(t *testing.T, limit, key string) (owner string) {
	t.Helper()
	wait(t, "the owner being known", func() (ok bool) {
		var err error
		owner, err = s.peekOwner(limit, key)
		return err == nil && owner != ""
	})
	return owner
}

func (s *server) peekOwner(limit, key string) (string, error) {
	var state struct{ Owner string }
	err := s.read("/v1/peek?limit="+limit+"&key="+key, &state)
	return state.Owner, err
}

// processesWith are the processes that have the mark in their environment.
func processesWith(mark string) []string {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	var found []string
	for _, file := range files {
		if content, err := os.ReadFile(file); err == nil && strings.Contains(string(content), mark) {
			found = append(found, filepath.Base(filepath.Dir(file)))
		}
	}
	return found
}

// withoutSettings removes the shell's JATAH_ variables.
func withoutSettings(environ []string) []string {
	return slices.DeleteFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, "JATAH_") })
}
