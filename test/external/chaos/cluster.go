package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/netlab"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// cluster is the processes and the network between them.
type cluster struct {
	lab      *netlab.Lab // nil: they are on the loopback interface
	nodes    []*node     // the last one, the guest, runs only at times
	size     int         // without the guest
	stateful int         // the first nodes; they own the keys, unless they stand by
	secret   string
	limits   []string
	web      web
	churn    int
	disks    bool // each node has a disk of its own, which can be filled
	peers    bool // the nodes embed Jatah
	adopts   bool // only the instances define the limits, as in a soak
	version  int  // of walkLimits

	key []byte // the secret
}

// tryTimeout is the timeout of one attempt, and so how long a node may be unresponsive after a pause.
const tryTimeout = 2 * time.Second

// newCluster prepares a cluster in a directory, without starting it. With disks, each node gets a small disk if the
// machine allows that.
func newCluster(dir, program string, size, stateful int, limits []string, disks bool) (*cluster, error) {
	c := &cluster{size: size, stateful: stateful, limits: limits, churn: 1, secret: filepath.Join(dir, "secret")}
	key := make([]byte, 32)
	rand.Read(key)
	if err := os.WriteFile(c.secret, []byte(base64.StdEncoding.EncodeToString(key)+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("chaos: %w", err)
	}
	c.key = key
	lab, err := netlab.New("jatah-chaos", size+1)
	if err != nil && !errors.Is(err, netlab.ErrUnavailable) {
		return nil, err
	}
	var free []string
	dial := new(net.Dialer).DialContext
	if err == nil {
		c.lab = lab
		dial = lab.Dial
	} else {
		free, err = proc.Addresses(3 * (size + 1))
		if err != nil {
			return nil, err
		}
	}
	c.web = newWeb(dial)
	c.web.MaxIdleConnsPerHost = 64
	c.web.IdleConnTimeout = 3 * time.Second // a node closes an unused connection after 5 s
	c.disks = disks && c.lab != nil
	for i := range size + 1 {
		n := &node{index: i, name: nodeName(i), dir: filepath.Join(dir, nodeName(i)), program: program, place: here}
		if c.lab != nil {
			n.http = lab.Address(i+1, 1) + ":8080"
			n.bind = lab.Address(i+1, 1) + ":7946"
			n.spare = lab.Address(i+1, 2) + ":7946"
			n.place = func(f func()) error { return lab.In(i+1, f) }
		} else {
			n.http = free[3*i]
			n.bind = free[3*i+1]
			n.spare = free[3*i+2]
		}
		n.member = n.name
		n.isInstance = i >= stateful && stateful < size
		c.nodes = append(c.nodes, n)
		if err := c.prepare(n); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	return c, nil
}

func here(f func()) error {
	f()
	return nil
}

// prepare makes the files of a node, and a client for it.
func (c *cluster) prepare(n *node) error {
	if err := os.MkdirAll(n.state(), 0o755); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	if c.disks {
		err := mountSmall(n.state())
		c.disks = err == nil
	}
	var err error
	n.client, err = client.New(client.Config{
		Addrs: []string{n.http},
		// The timeout of net/http comes first, because kindOf can tell its error by type.
		HTTP:    &http.Client{Transport: c.web, Timeout: tryTimeout},
		Timeout: 2 * tryTimeout,
		Retry:   client.Retry{Attempts: 1},
	})
	return err
}

// write writes the file of a node as it is meant to be now.
func (c *cluster) write(n *node) error {
	var binds, spares []string
	for _, server := range c.nodes[:c.stateful] {
		binds = append(binds, server.bind)
		spares = append(spares, server.spare)
	}
	ofServers, ofInstances := c.limits, []string(nil)
	if c.adopts {
		ofServers, ofInstances = nil, slices.Concat(c.limits, walkLimits(c.version))
	}
	if !n.isInstance {
		return n.writeConfig(binds, c.secret, ofServers, c.churn)
	}
	// An instance dials only what it was given, so it also needs the addresses of replacements. There is no proxy
	// in between, and a fault of a link therefore hits the stream on that link.
	servers := slices.Concat(binds, spares)
	slices.Sort(servers) // A reload must not see a changed setting.
	// It learns churnLimit from the servers. Its own rate for that is invalid when theirs is, and otherwise 1/s.
	return n.writeConfig(servers, c.secret, ofInstances, min(c.churn, 1))
}

// launch starts a node with the addresses that the members have now.
func (c *cluster) launch(ctx context.Context, n *node) error {
	if err := c.write(n); err != nil {
		return err
	}
	return n.start(ctx)
}

// regular are the nodes without the guest.
func (c *cluster) regular() []*node { return c.nodes[:c.size] }

func (c *cluster) guest() *node { return c.nodes[c.size] }

// start starts all but the guest and waits until they are one cluster. Then it defines one more limit.
func (c *cluster) start(ctx context.Context) error {
	for _, n := range c.regular() {
		if err := c.launch(ctx, n); err != nil {
			return err
		}
	}
	if err := c.await(ctx, recoverTime, func() error { return c.healthy(ctx) }); err != nil {
		return err
	}
	for _, n := range c.regular() {
		n.ready.Store(true)
	}
	return c.define(ctx, dailyLimits()[0])
}

// await polls until there is no error, and returns the last error on timeout.
func (c *cluster) await(ctx context.Context, most time.Duration, try func() error) error {
	end := time.Now().Add(most)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		err := try()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return errors.Join(ctx.Err(), err)
		case time.Now().After(end):
			return fmt.Errorf("chaos: after %v: %w", most, err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// healthy returns nil when every running node is ready, reaches all others, and has a lease and a complete view.
func (c *cluster) healthy(ctx context.Context) error {
	running := 0
	for _, n := range c.nodes {
		if n.running() != nil {
			running++
		}
	}
	if running < c.size {
		return fmt.Errorf("%d of %d nodes run", running, c.size)
	}
	for _, n := range c.nodes {
		if n.running() == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		v, err := testhttp.Get[bodies.Cluster](ctx, n.client, "/v1/cluster")
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		if err := settled(v, running); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}
	return nil
}

// withoutQuorum returns the side of a network partition that has fewer voters: either half, or the other nodes.
// If both sides have the same size, it can be either.
func withoutQuorum(nodes []*node, half []int, members []bodies.Member) []int {
	var others []int
	lead := 0 // of half, in voters
	for i, n := range nodes {
		side := 1
		if !slices.Contains(half, i) {
			others = append(others, i)
			side = -1
		}
		if slices.ContainsFunc(members, func(m bodies.Member) bool { return m.Name == n.member && m.Voter }) {
			lead += side
		}
	}
	if lead > 0 {
		return others
	}
	return half
}

// settled returns nil if a node sees the expected number of members, and the cluster has recovered.
func settled(v bodies.Cluster, members int) error {
	alive := 0
	for _, m := range v.Members {
		if m.State == "alive" {
			alive++
		}
		if m.State == "alive" && m.Unresponsive {
			return fmt.Errorf("%s is unresponsive", m.Name)
		}
	}
	switch {
	case !v.Ready:
		return fmt.Errorf("not ready: %s", v.Reason)
	case alive != members:
		return fmt.Errorf("sees %d of %d members", alive, members)
	case v.K != members:
		return fmt.Errorf("has a view of %d, not of %d", v.K, members)
	case v.Lease.Duration == 0:
		return errors.New("has no lease")
	case v.Handoffs > 0:
		return fmt.Errorf("%d handoffs are under way", v.Handoffs)
	}
	return nil
}

// close stops all processes, and removes the network and the disks.
func (c *cluster) close() error {
	var failed []error
	for _, n := range c.nodes {
		if p := n.take(); p != nil {
			failed = append(failed, p.Signal(syscall.SIGKILL))
			<-p.Ended()
		}
		unmount(n.state())
	}
	c.web.CloseIdleConnections()
	if c.lab != nil {
		failed = append(failed, c.lab.Close())
	}
	return errors.Join(failed...)
}
