package process

import (
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

const (
	appliedSeries  = `jatah_config_reloads_total{result="applied"}`
	rejectedSeries = `jatah_config_reloads_total{result="rejected"}`
	successSeries  = `jatah_config_last_reload_successful`
	whenSeries     = `jatah_config_last_reload_success_timestamp_seconds`
)

// Windows of a year, so that none ends while the test runs.
const (
	firstVersion = "limits: [{name: api, algorithm: anchored_window, rate: 5/year}]\n"
	badVersion   = "limits:\n  - {name: api, algorithm: anchored_window, rate: 50/year}\n" +
		"  - {name: other, algorithm: fixed_window, rate: abc}\n"
	secondVersion = "limits:\n  - {name: api, algorithm: anchored_window, rate: 50/year}\n" +
		"  - {name: other, algorithm: anchored_window, rate: 7/year}\n" +
		"trusted_proxies: [127.0.0.1]\nedge: {rules: [{name: r, limits: [{limit: other, key: address}]}]}"
)

// A bad file changes nothing, and the log names the place. A good file applies without a restart, and keys keep their
// usage. The node compares contents, so a config map stands for all ways to replace a file.
func TestNewConfigurationsCountWithoutARestart(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "jatah.yaml")
	placeConfigMap(t, dir, firstVersion)
	s := startServer(t, "--node", "n1", "--config", file)
	s.waitReady()
	type state struct{ applied, rejected, successful, remaining float64 }
	take := func() state {
		d, err := s.request(http.DefaultClient, "api", "u")
		if err != nil || !d.OK {
			t.Errorf("take: got %+v, %v, want OK", d, err)
		}
		return state{s.metric(appliedSeries), s.metric(rejectedSeries), s.metric(successSeries), float64(d.Remaining)}
	}
	expect.Equal(t, "state at the start", take(), state{successful: 1, remaining: 4})
	started := s.metric(whenSeries)

	const problem = "jatah.yaml:3:50: limits[1].rate: "
	placeConfigMap(t, dir, badVersion)
	wait(t, "the rejection", func() bool { return s.metric(rejectedSeries) == 1 })
	if got, _ := s.waitLog("configuration rejected")["error"].(string); !strings.Contains(got, problem) {
		t.Errorf("the log says %q, want %q", got, problem)
	}
	expect.Equal(t, "state after the rejection", take(), state{rejected: 1, remaining: 3})
	expect.Equal(t, "time of the last reload", s.metric(whenSeries), started)
	s.expect("GET", "/v1/limits/other", "", 404, "")
	expectCommand(t, exitFailed, problem, "serve", "--node", "n2", "--http", "127.0.0.1:0", "--config", file)

	placeConfigMap(t, dir, secondVersion)
	wait(t, "the reload", func() bool { return s.metric(appliedSeries) == 1 })
	expect.Equal(t, "state after the reload", take(), state{applied: 1, rejected: 1, successful: 1, remaining: 47})
	s.expect("GET", "/v1/limits", "", 200, `"rate":"50/ ... other`)
	edge := (&front{t, s.http}).send("127.0.0.1", "GET", "/v1/forward-auth", "",
		"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/x")
	expect.Equal(t, "tokens left by the new rule of the edge", edge.head.Get("X-RateLimit-Remaining"), "6")
	if got := s.metric(whenSeries); got <= started {
		t.Errorf("time of the last reload = %v, want after %v", got, started)
	}
	terminate(t, s)
}

// placeConfigMap creates or updates a mounted config map as Kubernetes does, by renaming a link.
func placeConfigMap(t *testing.T, dir, content string) {
	t.Helper()
	folder, err := os.MkdirTemp(dir, "..2026_01_01_") //nolint:usetesting // it must lie in dir, as in Kubernetes
	if err != nil {
		t.Fatal(err)
	}
	old, _ := os.Readlink(filepath.Join(dir, "..data"))
	for _, err := range []error{
		os.WriteFile(filepath.Join(folder, "jatah.yaml"), []byte(content), 0o644),
		os.Symlink(filepath.Base(folder), filepath.Join(dir, "..data_tmp")),
		os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if old != "" {
		err = os.RemoveAll(filepath.Join(dir, old))
	} else {
		err = os.Symlink("..data/jatah.yaml", filepath.Join(dir, "jatah.yaml"))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Nothing has changed, so no poll can stand in for the signal.
func TestSIGHUPReloads(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	dir := t.TempDir()
	writeFile(t, dir, "a.yaml", "limits: [{name: api, rate: 1000000/h}]\n")
	s := startServer(t, "--node", "n1", "--limits-dir", dir)
	s.waitReady()
	s.signal(syscall.SIGHUP)
	wait(t, "the reload", func() bool { return s.metric(appliedSeries) == 1 })
	terminate(t, s)
}

// underNohup is read at the start, because tests that serve within this process change the answer.
var underNohup = signal.Ignored(syscall.SIGHUP)

// A node without files ends on SIGHUP, so it stops when its terminal closes.
func TestSIGHUPEndsANodeWithoutFiles(t *testing.T) {
	besideOthers(t)
	if underNohup {
		t.Skip("this test runs under nohup, and so does the node: it goes on, as nohup wants it")
	}
	s := startServer(t, "--node", "n1", "--limit", "api=1/h")
	s.signal(syscall.SIGHUP)
	if code := s.exitCode(); code == 0 {
		t.Errorf("it ends with %d", code)
	}
}

// metric returns the value of a series, which must exist.
func (s *server) metric(series string) (value float64) {
	s.t.Helper()
	_, rest, _ := strings.Cut(s.get("/metrics"), "\n"+series+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		s.t.Fatalf("reading the series %s: %v", series, err)
	}
	return value
}
