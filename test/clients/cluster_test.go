package clients

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

const nodes = 3

// cluster is three Jatah processes behind a TCP load balancer.
type cluster struct {
	t           *testing.T
	program     string
	launched    *launch.Cluster
	http, redis []string
	processes   []*proc.Process

	// fronts are the addresses of the load balancer. Front i leads to node i, or to the next node that is ready.
	fronts []string
	ready  [nodes]atomic.Bool
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func buildNode(t *testing.T) string {
	program, err := launch.Build(t.Context(), "../..", "./cmd/jatah", t.TempDir())
	check(t, err)
	return program
}

func startCluster(t *testing.T, program string, flags ...string) *cluster {
	l, err := launch.Start(t.Context(), nodes, proc.Spec{Program: program, Args: flags, Dir: t.TempDir()}, launch.JoinAll)
	check(t, err)
	c := &cluster{t: t, program: program, launched: l, http: l.HTTP, redis: l.Redis, processes: l.Procs}
	for i, p := range c.processes {
		proctest.Cleanup(t, fmt.Sprint("node ", i), p)
		c.ready[i].Store(true)
		front, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(func() { front.Close() })
		c.fronts = append(c.fronts, front.Addr().String())
		go c.balance(front, i)
	}
	return c
}

// start starts node i again. The load balancer uses it as soon as it is ready.
func (c *cluster) start(i int) {
	err := c.launched.StartAgain(c.t.Context(), i)
	proctest.Cleanup(c.t, fmt.Sprint("restarted node ", i), c.processes[i])
	check(c.t, err)
	c.ready[i].Store(true)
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

func (c *cluster) balance(front net.Listener, first int) {
	for {
		client, err := front.Accept()
		if err != nil {
			return
		}
		go c.relay(client, first)
	}
}

func (c *cluster) relay(client net.Conn, i int) {
	defer client.Close()
	if !c.ready[i].Load() {
		i = (i + 1) % nodes // only one node is down at a time
	}
	node, err := net.Dial("tcp", c.redis[i])
	if err != nil {
		return
	}
	defer node.Close()
	go io.Copy(node, client)
	io.Copy(client, node)
}
