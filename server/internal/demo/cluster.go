package demo

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/proc"
)

// size is that of the smallest cluster that keeps a majority after a crash.
const size = 3

// The counters that the demo reads from the nodes.
const (
	decisionsTotal = "jatah_decisions_total"
	waitedTotal    = "jatah_decisions_waited_total"
	timeoutsTotal  = "jatah_forwards_timed_out_total"
	pausesTotal    = "jatah_pauses_total"
)

// A node is one "jatah serve" process, across its restarts.
type node struct {
	name, addr string
	spec       proc.Spec
	process    *proc.Process
	client     *client.Client

	// gate is read-locked by each request, and locked while the node is out of the load balancer's rotation.
	gate   sync.RWMutex
	killed atomic.Bool
}

func (n *node) url() string { return "http://" + n.addr }

func (n *node) start(ctx context.Context) error {
	p, err := proc.Start(ctx, n.spec)
	if err == nil {
		n.process = p
	}
	return err
}

func (n *node) waitReady(ctx context.Context) error {
	return n.process.WaitReady(ctx, proc.HTTPReady(n.url()+"/readyz"))
}

// A cluster is the nodes and their load balancer. Only take may be called concurrently.
type cluster struct {
	nodes     []*node
	transport *http.Transport
	epoch     time.Time      // the origin of all recorded times
	retired   map[string]int // the counters of processes that have exited
}

// start starts the nodes, with their logs in dir. Call close even if it fails.
func (c *cluster) start(ctx context.Context, o Options, dir string) error {
	c.epoch = time.Now()
	c.retired = make(map[string]int)
	// Close a spare connection before the node does after 5 s, which would fail a request sent at that moment.
	c.transport = &http.Transport{MaxIdleConnsPerHost: users, IdleConnTimeout: 3 * time.Second}
	addrs, err := proc.Addresses(2 * size)
	if err != nil {
		return err
	}
	peers := addrs[size:]
	for i, bind := range peers {
		n := &node{name: fmt.Sprint("n", i+1), addr: addrs[i]}
		args := []string{"serve", "--node", n.name, "--http", n.addr, "--bind", bind, "--expect", fmt.Sprint(size),
			"--join", peers[(i+1)%size], "--join", peers[(i+2)%size], "--state-dir", "none"}
		for _, limit := range limits {
			args = append(args, "--limit", limit)
		}
		n.spec = proc.Spec{Name: "node " + n.name, Program: o.Executable, Args: args, Env: o.Environ, Dir: dir}
		n.client, err = client.New(client.Config{
			Addrs:   []string{n.addr},
			HTTP:    &http.Client{Transport: c.transport},
			Timeout: 30 * time.Second,
			Retry:   client.Retry{Attempts: 1},
		})
		if err != nil {
			return err
		}
		if err := n.start(ctx); err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		if err := n.waitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// close kills the nodes and waits until they are gone. They have no state worth handing off.
func (c *cluster) close() {
	for _, n := range c.nodes {
		_ = n.process.Kill() // fails only if the process has already exited
	}
	c.transport.CloseIdleConnections()
}

// restart takes n out of rotation, stops it with SIGTERM, and starts it again.
func (c *cluster) restart(ctx context.Context, n *node) error {
	n.gate.Lock()
	defer n.gate.Unlock()
	if err := c.retire(ctx, n); err != nil {
		return err
	}
	c.transport.CloseIdleConnections() // the node would wait for connections that were never used
	if err := n.process.Stop(); err != nil {
		return err
	}
	if err := n.start(ctx); err != nil {
		return err
	}
	return n.waitReady(ctx)
}

// crash kills n without draining it, calls whileDown, and starts n again.
func (c *cluster) crash(ctx context.Context, n *node, whileDown func() error) error {
	if err := c.retire(ctx, n); err != nil {
		return err
	}
	n.killed.Store(true)
	defer n.killed.Store(false)
	if err := n.process.Kill(); err != nil {
		return err
	}
	n.gate.Lock()
	defer n.gate.Unlock()
	if err := whileDown(); err != nil {
		return err
	}
	if err := n.start(ctx); err != nil {
		return err
	}
	return n.waitReady(ctx)
}

// retire saves the fault counters of a process that is about to exit.
func (c *cluster) retire(ctx context.Context, n *node) error {
	for _, name := range []string{timeoutsTotal, pausesTotal} {
		v, err := proc.Metric(ctx, n.addr, name)
		if err != nil {
			return err
		}
		c.retired[name] += int(v)
	}
	return nil
}

// counters returns the named counters, each summed over all nodes.
func (c *cluster) counters(ctx context.Context, names ...string) (map[string]int, error) {
	sums := make(map[string]int)
	for _, name := range names {
		sums[name] = c.retired[name]
		for _, n := range c.nodes {
			v, err := proc.Metric(ctx, n.addr, name)
			if err != nil {
				return nil, err
			}
			sums[name] += int(v)
		}
	}
	return sums, nil
}

// take sends a request to the first node in rotation, starting at the given index. Like a load balancer, it retries a
// request whose node was killed under it.
func (c *cluster) take(ctx context.Context, limit, key string, first int) record {
	var r record
	r.Sent = time.Since(c.epoch)
	for i := first; ; i++ {
		n := c.nodes[i%size]
		if !n.gate.TryRLock() {
			continue // at most one node is out of rotation
		}
		r.Decision = n.client.Limiter(limit).Take(ctx, client.Key{key}, 1)
		retry := r.Err != nil && n.killed.Load()
		n.gate.RUnlock()
		if !retry {
			r.Done = time.Since(c.epoch)
			return r
		}
	}
}
