package clients

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

const nodes = 3

// cluster is three Jatah processes.
type cluster struct {
	t         *testing.T
	program   string
	launched  *launch.Cluster
	http      []string
	processes []*proc.Process
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func buildNode(t *testing.T) string {
	program, err := launch.Build(t.Context(), "../../..", "./cmd/jatah", t.TempDir())
	check(t, err)
	return program
}

// startCluster starts nodes that wait long for an owner. Otherwise a busy machine would let the fallback decide, whose
// answers are not exact.
func startCluster(t *testing.T, program string, flags ...string) *cluster {
	flags = append(flags, "--forward-timeout", "20s")
	l, err := launch.Start(t.Context(), nodes, proc.Spec{Program: program, Args: flags, Dir: t.TempDir()}, launch.JoinAll)
	check(t, err)
	c := &cluster{t: t, program: program, launched: l, http: l.HTTP, processes: l.Procs}
	for i, p := range c.processes {
		proctest.Cleanup(t, fmt.Sprint("node ", i), p)
	}
	return c
}

// start starts node i again.
func (c *cluster) start(i int) {
	err := c.launched.StartAgain(c.t.Context(), i)
	proctest.Cleanup(c.t, fmt.Sprint("restarted node ", i), c.processes[i])
	check(c.t, err)
}

func (c *cluster) waitForAll(t *testing.T) { check(t, c.launched.Settle(t.Context())) }

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for start := time.Now(); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatalf("waited a minute until %s", what)
		}
	}
}

var web = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
