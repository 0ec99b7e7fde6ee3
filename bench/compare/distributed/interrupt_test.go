package distributed

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

// children are the processes that this one started and that still run.
func children(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("/proc/self/task/*/children")
	if err != nil || len(files) == 0 {
		t.Skip("this kernel does not list the children of a process")
	}
	var ids []string
	for _, f := range files {
		text, err := os.ReadFile(f) // a thread may be gone by now
		if err == nil {
			ids = append(ids, strings.Fields(string(text))...)
		}
	}
	return ids
}

func TestAnInterruptLeavesNothingRunning(t *testing.T) {
	needs(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ran := 0
	o := report.Options{Short: true, Rounds: 1, Dir: t.TempDir(), Log: func(format string, _ ...any) {
		if strings.HasPrefix(format, "round") { // all servers are up
			ran = len(children(t))
			cancel()
		}
	}}
	err := Speed().Run(ctx, o, func(report.Sample) {})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want %v", err, context.Canceled)
	}
	want := 3 // Redis and two nodes
	if ran != want {
		t.Errorf("%d processes ran, want %d", ran, want)
	}
	if left := children(t); len(left) != 0 {
		t.Errorf("processes %v still run", left)
	}
}

func TestAnInterruptEndsAStall(t *testing.T) {
	needs(t)
	server, err := servers.Redis(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond) // while the server is stopped
	defer cancel()
	d := deployment{servers: server.Procs}
	_, err = d.follow(ctx, time.Now(), []phase{{length: time.Minute, stalled: true}})
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error %v, want %v", err, context.DeadlineExceeded)
	}
	if err := server.Stop(); err != nil || server.Procs[0].Err() != nil {
		t.Errorf("the server did not shut down by itself: %v", errors.Join(err, server.Procs[0].Err()))
	}
}

// needs skips a test that starts servers where it cannot.
func needs(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts Redis and nodes; leave out -short to run it")
	}
	for _, program := range []string{servers.RedisProgram, "go"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s in PATH: %v", program, err)
		}
	}
}
