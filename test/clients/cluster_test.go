package clients

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

const nodes = 3

// cluster is three Jatah processes behind a TCP load balancer.
type cluster struct {
	t                   *testing.T
	program             string
	spread              bool // sets redis.cluster
	flags               []string
	http, gossip, redis []string
	processes           [nodes]*proc.Process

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

func buildNode(t *testing.T) (program string) {
	program = filepath.Join(t.TempDir(), "jatah")
	build := exec.Command("go", "-C", "../..", "build", "-o", program, "./cmd/jatah")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building jatah: %v\n%s", err, out)
	}
	return program
}

func startCluster(t *testing.T, program string, spread bool, flags ...string) *cluster {
	free := proctest.Addresses(t, 3*nodes)
	c := &cluster{t: t, program: program, spread: spread, flags: flags,
		http: free[:nodes], gossip: free[nodes : 2*nodes], redis: free[2*nodes:]}
	for i := range nodes {
		c.start(i)
		front, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(func() { front.Close() })
		c.fronts = append(c.fronts, front.Addr().String())
		go c.balance(front, i)
	}
	c.waitForAll(t)
	return c
}

func (c *cluster) start(i int) {
	args := []string{"serve", "--node", fmt.Sprint("n", i), "--expect", fmt.Sprint(nodes),
		"--http", c.http[i], "--bind", c.gossip[i], "--redis", c.redis[i], fmt.Sprint("--redis-cluster=", c.spread)}
	for _, address := range c.gossip {
		args = append(args, "--join", address)
	}
	c.processes[i] = proctest.Start(c.t, proc.Spec{Program: c.program, Args: append(args, c.flags...)})
}

// waitForAll returns when every node is ready and has a view of all nodes and no handoff.
func (c *cluster) waitForAll(t *testing.T) {
	for i, p := range c.processes {
		check(t, p.WaitReady(t.Context(), proc.HTTPReady("http://"+c.http[i]+"/readyz")))
		c.ready[i].Store(true)
		eventually(t, "the cluster has settled", func() bool {
			var view struct {
				K, Handoffs int
				Lease       int `json:"lease_ms"`
			}
			check(t, proc.GetJSON(t.Context(), "http://"+c.http[i]+"/v1/cluster", &view))
			return view.K == nodes && view.Lease > 0 && view.Handoffs == 0
		})
	}
}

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
