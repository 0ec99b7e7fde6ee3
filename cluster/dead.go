package cluster

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/transport"
)

const (
	// proofWait is how long Dead waits for an answer.
	proofWait = 300 * time.Millisecond
	// maxPacketDelay is how long packets of a dead process may still arrive. A later packet refutes the proof.
	maxPacketDelay = 500 * time.Millisecond
	// maxProcessInfos bounds the records of processes that gossip does not list as alive.
	maxProcessInfos = 1024
)

// processInfo holds the facts that Dead needs about a process. It is kept after gossip has forgotten the process.
// Guarded by Cluster.mu.
type processInfo struct {
	proc  uint64
	at    atomic.Pointer[netip.AddrPort] // its own address; may be read without the lock
	moves uint32                         // metaExtra.Moves of that address
	since time.Time                      // when this node learned the address
	died  time.Time                      // when its death was proven; zero: it was not
	left  bool                           // it said that it leaves
}

func (t *processInfo) addr() netip.AddrPort { return *t.at.Load() }
func (t *processInfo) dead() bool           { return !t.died.IsZero() }

// Dead says whether the death of a process is proven: its own address refuses a connection, another process answers
// there, it said that it left, or it was forgotten with Forget. Silence proves nothing, nor does a new process of that
// name elsewhere. Dead takes at most 300 ms. It is false for a process that this node has never heard of.
//
// Ask only about a process that has fallen silent, because a firewall that refuses connections looks like a death.
// A dead member is lost in this node's next view. The proof stands until the process is heard from again.
func (c *Cluster) Dead(ctx context.Context, name string, process uint64) bool {
	c.mu.Lock()
	t := c.processes[wireName(name, process)]
	forgottenProc, nameForgotten := c.forgotten[name]
	forgotten := nameForgotten && forgottenProc == process
	left := t != nil && t.left
	if forgotten || left {
		c.mu.Unlock()
		return true
	}
	if t == nil {
		c.mu.Unlock()
		return false
	}
	addr := t.addr()
	c.mu.Unlock()

	dead := make(chan bool, 1)
	started := c.spawn(func() {
		k := c.probe(addr, proofWait)
		c.mu.Lock()
		if k.outcome == transport.Refused {
			c.recordDeaths(k)
		}
		dead <- t.dead()
		c.mu.Unlock()
		c.handleProbe(k)
	})
	if !started {
		return false
	}
	select {
	case d := <-dead:
		return d
	case <-ctx.Done():
		return false
	}
}

// forgottenAt says that the last process at an address was forgotten with Forget. Called with mu held.
func (c *Cluster) forgottenAt(a netip.AddrPort) bool {
	var last *processInfo
	for _, t := range c.processes {
		if t.addr() != a {
			continue
		}
		if last == nil || t.since.After(last.since) {
			last = t
		}
	}
	for _, proc := range c.forgotten {
		if last != nil && last.proc == proc {
			return true
		}
	}
	return false
}

// probeResult is a probe that has ended.
type probeResult struct {
	addr    netip.AddrPort
	began   time.Time
	outcome transport.Outcome
	proc    uint64 // the process that answered
}

// probe asks which process listens at an address, and records any proof of death.
func (c *Cluster) probe(a netip.AddrPort, timeout time.Duration) probeResult {
	k := probeResult{addr: a, began: time.Now()}
	k.outcome, k.proc = c.transport.Probe(a, timeout)
	if k.outcome == transport.Answered {
		c.mu.Lock()
		c.recordDeaths(k)
		c.mu.Unlock()
	}
	return k
}

// recordDeaths marks all processes of an address as dead, except the one that has answered. Called with mu held.
func (c *Cluster) recordDeaths(k probeResult) {
	for _, t := range c.processes {
		switch {
		case t.addr() != k.addr:
		case t.since.After(k.began): // The process may have started after the probe.
		case t.proc != k.proc && !t.dead():
			t.died = time.Now()
			c.speedUpSearch()
			c.refreshView()
		case t.proc == k.proc && t.dead() && !t.died.After(k.began): // It has answered after its supposed death.
			t.died = time.Time{}
			c.refreshView()
		}
	}
}

// revokeDeath withdraws the proof of death of a process that still sends packets.
func (c *Cluster) revokeDeath(p *peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.dead() && time.Since(p.died) > maxPacketDelay {
		p.died = time.Time{}
		c.refreshView()
	}
}

// processInfoOf finds the record of a process, or begins one at addr. Called with mu held.
func (c *Cluster) processInfoOf(name string, proc uint64, addr netip.AddrPort) *processInfo {
	wire := wireName(name, proc)
	if t := c.processes[wire]; t != nil {
		return t
	}
	if len(c.processes) >= len(c.peers)+maxProcessInfos {
		c.dropOldestProcessInfo()
	}
	t := &processInfo{proc: proc, since: time.Now()}
	t.at.Store(&addr)
	c.processes[wire] = t
	return t
}

// dropOldestProcessInfo drops the oldest record that no peer uses. Called with mu held.
func (c *Cluster) dropOldestProcessInfo() {
	var oldest string
	for wire, t := range c.processes {
		if inUse := c.peers[t.proc] != nil || c.gone[t.proc] != nil; inUse {
			continue
		}
		if oldest == "" || t.since.Before(c.processes[oldest].since) {
			oldest = wire
		}
	}
	delete(c.processes, oldest)
	c.transport.RemoveRedirect(oldest)
}

// locate finds the record of a process that gossip names, with its present address. Called with mu held.
func (c *Cluster) locate(name string, n *memberlist.Node, m *meta) *processInfo {
	ip, _ := netip.AddrFromSlice(n.Addr)
	t := c.processInfoOf(name, process(m.Incarnation), netip.AddrPortFrom(ip.Unmap(), n.Port))
	c.noteMove(name, t, m)
	return t
}
