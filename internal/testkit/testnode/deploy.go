package testnode

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah"
)

// NewHosts reserves n hosts that have never had a node.
func (c *Cluster) NewHosts(n int) []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastHost += n
	return Hosts(c.lastHost-n+1, c.lastHost)
}

// Add starts nodes on n new hosts, as [Cluster.StartAll] does, and returns the hosts.
func (c *Cluster) Add(n int, cfg Config) []int {
	c.T.Helper()
	hosts := c.NewHosts(n)
	c.StartAll(cfg, hosts...)
	return hosts
}

// Grow is like [Cluster.Add], but each node starts only when the previous one is ready.
func (c *Cluster) Grow(n int, cfg Config) []int {
	c.T.Helper()
	hosts := c.NewHosts(n)
	for _, host := range hosts {
		c.Start(host, cfg)
		time.Sleep(c.Gap)
	}
	return hosts
}

// StartAll opens a node on each of the hosts, and then waits until all of them are ready.
func (c *Cluster) StartAll(cfg Config, hosts ...int) {
	c.T.Helper()
	var nodes []*jatah.Node
	for _, host := range hosts {
		nodes = append(nodes, c.Open(host, cfg))
		time.Sleep(c.Gap)
	}
	WaitReady(c.T, nodes...)
}

// Embed is like [Cluster.TryEmbed], but fails the test on an error.
func (c *Cluster) Embed(host int, cfg Config) *jatah.Node {
	c.T.Helper()
	node, err := c.TryEmbed(host, cfg)
	c.must(err)
	return node
}

// Stop closes the nodes of the hosts in good order, one after the other. Each first finishes the requests that it has
// got from [Cluster.TakeAnywhere]. Any goroutine may call Stop.
func (c *Cluster) Stop(hosts ...int) {
	c.T.Helper()
	for _, host := range hosts {
		c.Withdraw(host)
		c.process(host).requests.Wait()
		if err := c.Node(host).Close(); err != nil {
			c.T.Errorf("closing the node of host %d: %v", host, err)
		}
		<-c.Crash(host) // only notes that it has ended
	}
}

// StopTogether is like [Cluster.Stop], but a node begins to stop a gap after the previous one has begun.
func (c *Cluster) StopTogether(gap time.Duration, hosts ...int) {
	Concurrently(len(hosts), func(i int) {
		time.Sleep(time.Duration(i) * gap)
		c.Stop(hosts[i])
	})
}

// RollingRestart stops each node and starts it again in place, as a StatefulSet does. A pause follows each start.
func (c *Cluster) RollingRestart(pause time.Duration, hosts ...int) {
	c.T.Helper()
	for _, host := range hosts {
		c.Stop(host)
		c.Restart(host)
		time.Sleep(pause)
	}
}

// A Rollout replaces replicas in waves, as a Deployment does: the new ones start before the old ones stop.
type Rollout struct {
	Old     []int            // the hosts to replace, in this order
	Surge   int              // the size of a wave; 0 means 1
	Start   func(wave []int) // starts a successor for each of these hosts, and returns when all are ready
	Overlap time.Duration    // for which both run
	Stop    func(wave []int) // nil means [Cluster.Stop]
	Pause   time.Duration    // after each wave
}

// Deploy plays a rollout.
func (c *Cluster) Deploy(r Rollout) {
	c.T.Helper()
	for wave := range slices.Chunk(r.Old, max(1, r.Surge)) {
		r.Start(wave)
		time.Sleep(r.Overlap)
		if r.Stop == nil {
			c.Stop(wave...)
		} else {
			r.Stop(wave)
		}
		time.Sleep(r.Pause)
	}
}

// RotateSecret takes all nodes through the three steps of a rotation. A pause follows each step.
func (c *Cluster) RotateSecret(old, next []byte, pause time.Duration) {
	c.T.Helper()
	for _, secrets := range [][][]byte{{old, next}, {next, old}, {next}} {
		for _, node := range c.Nodes() {
			c.must(node.SetSecrets(secrets...))
		}
		time.Sleep(pause)
	}
}

func (c *Cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}
