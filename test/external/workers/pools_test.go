//go:build unix

package workers

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

const root = "../../.."

var pools = flag.Bool("pools", false, "run the pools, which take minutes and need the tools of .ci/run")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *service) env(workers string, more ...string) []string {
	return slices.Concat(proctest.WithoutSettings(os.Environ()), more, []string{"SERVICE=" + s.url, "WORKER=" + workers})
}

// freeze stops the process of a worker in the middle of a job, until its permit has expired. The other workers must
// leave the slot alone while the permit is certainly valid, and the worker must learn of the loss when it runs again.
func (s *service) freeze(t *testing.T, worker string, p *proc.Process) {
	t.Helper()
	s.locked(func() { s.stall = worker })
	s.await(t, worker+" has a job", func() bool { return s.stall == "" })
	job := <-s.stalled
	check(t, p.Signal(syscall.SIGSTOP))
	time.Sleep(permitTTL * 2 / 3) // a holder renews after a third of the TTL
	s.locked(func() { delete(s.running, job) })
	s.await(t, "another worker has the slot", func() bool { return len(s.running) == permits })
	check(t, p.Signal(syscall.SIGCONT))
	s.await(t, worker+" learns of its loss", func() bool { return len(s.lost) > 0 })
	s.checkPermits(t, "while "+worker+" was frozen", worker)
}

func TestWorkersInThreeLanguagesCallThreeServers(t *testing.T) {
	if !*pools {
		t.Skip("needs -pools")
	}
	program, err := launch.Build(t.Context(), root, "./cmd/jatah", t.TempDir())
	check(t, err)
	servers, err := launch.Start(t.Context(), 3, proc.Spec{Program: program, Dir: t.TempDir(), Args: []string{
		"--limit", fmt.Sprintf("running=algorithm=concurrency,max=%d,ttl=%v,fallback=wait", permits, permitTTL),
		"--limit", fmt.Sprintf("calls=%d/s,burst=1,fallback=wait", callsPerSecond),
	}}, launch.JoinAll)
	check(t, err)
	for i, p := range servers.Procs {
		proctest.Cleanup(t, fmt.Sprint("server ", i), p)
	}
	startAgain := func(i int) {
		err := servers.StartAgain(t.Context(), i)
		proctest.Cleanup(t, fmt.Sprint("restarted server ", i), servers.Procs[i])
		check(t, err)
		check(t, servers.Settle(t.Context()))
	}

	s, workers := startService(t), map[string]*proc.Process{}
	python, err := filepath.Abs(root + "/client/python")
	check(t, err)
	for i := range poolSize / 3 {
		start := func(name, program string, args ...string) {
			name += fmt.Sprint(i)
			env := s.env(name, "SERVERS="+strings.Join(servers.HTTP, ","), "PYTHONPATH="+python)
			if program == "" {
				workers[name] = proctest.StartMain(t, proc.Spec{Env: env})
			} else {
				workers[name] = proctest.Start(t, proc.Spec{Program: program, Args: args, Env: env})
			}
		}
		start("go", "")
		start("python", "python3", "-B", "testdata/worker.py", []string{"threads", "asyncio"}[i%2])
		start("node", "node", "testdata/worker.mjs")
	}
	s.checkTurns(t, "at first")

	early := s.pause(t)
	if once := slices.Compact(slices.Sorted(slices.Values(early))); len(once) < len(early) {
		t.Errorf("%q have called during the pause, want each worker once at most", early)
	}
	for i := range servers.Procs {
		check(t, servers.Procs[i].Stop())
		s.awaitAll(t)
		startAgain(i)
	}
	s.checkTurns(t, "after a deployment")
	for i := range servers.Procs { // one of them owns the key
		check(t, servers.Procs[i].Kill())
		s.awaitAll(t)
		startAgain(i)
	}
	s.checkTurns(t, "after a crash of each server")
	for _, name := range []string{"go0", "python0", "python1", "node0"} {
		s.freeze(t, name, workers[name])
	}
	s.checkTurns(t, "after the freezes")
}

func TestWorkersOnThreeUnevenPeers(t *testing.T) {
	if !*pools {
		t.Skip("needs -pools")
	}
	s, addrs := startService(t), proctest.Addresses(t, 3)
	workers := []string{"a1,a2,a3,a4,a5,a6,a7,a8", "b1,b2,b3", "c1"}
	peers := make([]*proc.Process, len(workers))
	start := func(i int) {
		peers[i] = proctest.StartMain(t, proc.Spec{Env: s.env(workers[i], fmt.Sprint("JATAH_NODE=p", i),
			"JATAH_CLUSTER_BIND="+addrs[i], "JATAH_CLUSTER_JOIN="+strings.Join(addrs, ","), "JATAH_CLUSTER_EXPECT=3")})
	}
	for i := range peers {
		start(i)
	}
	s.checkTurns(t, "at first")

	if early := s.pause(t); len(early) > 0 {
		t.Errorf("%q have called during the pause, want none", early)
	}
	for i := range peers {
		check(t, peers[i].Stop())
		check(t, peers[i].Err())
		start(i)
		s.awaitAll(t)
	}
	s.checkTurns(t, "after a deployment")
	for i := range peers { // one of them owns the key
		check(t, peers[i].Kill())
		start(i)
		s.awaitAll(t)
	}
	s.checkTurns(t, "after a crash of each peer")
	s.freeze(t, "c1", peers[2])
	s.checkTurns(t, "after the freeze")
}
