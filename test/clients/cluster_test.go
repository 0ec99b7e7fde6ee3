package clients

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/proc"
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

func buildNode(t *testing.T) (program string) {
	program = filepath.Join(t.TempDir(), "jatah")
	build := exec.Command("go", "-C", "../..", "build", "-o", program, "./cmd/jatah")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return program
}

func startCluster(t *testing.T, program string, spread bool, flags ...string) *cluster {
	free := freeAddresses(t, 3*nodes)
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
	c.processes[i] = run(c.t, proc.Spec{Program: c.program, Args: append(args, c.flags...)})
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
			check(t, json.Unmarshal(c.get(t, i, "/v1/cluster"), &view))
			return view.K == nodes && view.Lease > 0 && view.Handoffs == 0
		})
	}
}

func (c *cluster) get(t *testing.T, node int, path string) []byte {
	response, err := web.Get("http://" + c.http[node] + path)
	check(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)
	if response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s: %s", path, response.Status, body)
	}
	return body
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
