package testnode

import (
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
)

// Kill crashes the nodes of the hosts at the same moment, and waits until they have released their state files.
func (c *Cluster) Kill(hosts ...int) {
	for _, host := range hosts {
		c.Net.Crash(Addr(host))
	}
	for _, host := range hosts {
		c.Crash(host)
	}
	for _, host := range hosts {
		<-c.Crash(host)
	}
}

// PowerOff ends nodes with their hosts. After a mere crash a host refuses connections, which proves that its node is
// dead. These hosts stay silent until Net.Heal.
func (c *Cluster) PowerOff(hosts ...int) {
	c.Isolate(hosts...)
	for _, host := range hosts {
		c.Crash(host)
	}
}

// Isolate cuts each of the hosts off from all others, until Net.Heal.
func (c *Cluster) Isolate(hosts ...int) {
	for _, host := range hosts {
		c.Net.Isolate(Addr(host))
	}
}

// SetConditions sets the delay and the loss of all links.
func (c *Cluster) SetConditions(conditions simnet.Conditions) {
	c.T.Helper()
	c.must(c.Net.Set(conditions))
}

// SetDelay makes each packet take a time from least to most, and loses none.
func (c *Cluster) SetDelay(least, most time.Duration) {
	c.T.Helper()
	c.SetConditions(simnet.Conditions{DelayMin: least, DelayMax: most})
}

// DelayTo is like [Cluster.SetDelay] for what some hosts send to one host, until end is called.
func (c *Cluster) DelayTo(host int, from []int, least, most time.Duration) (end func()) {
	c.T.Helper()
	for _, sender := range AddrsOf(from...) {
		c.must(c.Net.SetLink(sender, Addr(host), simnet.Conditions{DelayMin: least, DelayMax: most}))
	}
	return func() {
		for _, sender := range AddrsOf(from...) {
			c.Net.UnsetLink(sender, Addr(host))
		}
	}
}
