package clients

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/proc"
	"github.com/redis/go-redis/v9"
)

const nodes = 3

// cluster is three Jatah processes behind a TCP load balancer.
type cluster struct {
	t                   *testing.T
	program             string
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

func freeAddresses(t *testing.T, n int) []string {
	addresses, err := proc.Addresses(n)
	check(t, err)
	return addresses
}

// run starts a process for the rest of the test. A failed test shows the end of the process's log.
func run(t *testing.T, spec proc.Spec) *proc.Process {
	spec.Dir = t.TempDir()
	spec.Log = filepath.Join(spec.Dir, "log")
	p, err := proc.Start(t.Context(), spec)
	check(t, err)
	t.Cleanup(func() {
		p.Kill() // fails if the test has stopped the process
		if log, _ := os.ReadFile(spec.Log); t.Failed() {
			t.Logf("%s %q:\n%s", spec.Program, spec.Args, log[max(0, len(log)-3000):])
		}
	})
	return p
}

func startCluster(t *testing.T) *cluster {
	free := freeAddresses(t, 3*nodes)
	c := &cluster{t: t, http: free[:nodes], gossip: free[nodes : 2*nodes], redis: free[2*nodes:]}
	c.program = filepath.Join(t.TempDir(), "jatah")
	build := exec.Command("go", "-C", "../..", "build", "-o", c.program, "./cmd/jatah")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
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
		"--http", c.http[i], "--bind", c.gossip[i], "--redis", c.redis[i]}
	for _, address := range c.gossip {
		args = append(args, "--join", address)
	}
	c.processes[i] = run(c.t, proc.Spec{Program: c.program, Args: args})
}

// waitForAll returns when every node is ready and knows that every node owns slots.
func (c *cluster) waitForAll(t *testing.T) {
	for i, p := range c.processes {
		check(t, p.WaitReady(t.Context(), proc.HTTPReady("http://"+c.http[i]+"/readyz")))
		c.ready[i].Store(true)
		eventually(t, "all nodes own slots", func() bool { return countOwners(t.Context(), c.redis[i]) == nodes })
	}
}

func countOwners(ctx context.Context, address string) int {
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	owners := 0
	for _, shard := range client.ClusterShards(ctx).Val() {
		if len(shard.Slots) > 0 {
			owners++
		}
	}
	return owners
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
