package cluster

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// proofWait is how long Dead waits for an answer.
	proofWait = 300 * time.Millisecond
	// lastWords is how long packets of a dead process may still arrive. A later packet shows that the proof was false.
	lastWords = 500 * time.Millisecond
	// maxTraces bounds the traces of processes that gossip does not list as alive.
	maxTraces = 1024
)

// trace holds the facts that Dead needs about a process. It is kept after gossip has forgotten the process. Guarded by
// Cluster.mu.
type trace struct {
	proc  uint64
	at    atomic.Pointer[netip.AddrPort] // its own address; may be read without the lock
	moves uint32                         // metaExtra.Moves of that address
	since time.Time                      // when this node learned the address
	died  time.Time                      // when its death was proven; zero: it was not
	left  bool                           // it said that it leaves
}

func (t *trace) addr() netip.AddrPort { return *t.at.Load() }
func (t *trace) dead() bool           { return !t.died.IsZero() }

// Dead says whether the death of a process is proven: its own address refuses a connection, another process answers
// there, it said that it left, or it was forgotten with Forget. Silence proves nothing, nor does a new process of that
// name elsewhere. Dead takes at most 300 ms. It is false for a process that this node has never heard of.
//
// Ask only about a process that has fallen silent, because a firewall that refuses connections looks like a death.
// A dead member is lost in this node's next view. The proof stands until the process is heard from again.
func (c *Cluster) Dead(ctx context.Context, name string, process uint64) bool {
	c.mu.Lock()
	t := c.traces[wireName(name, process)]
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
		k := c.knock(addr, proofWait)
		c.mu.Lock()
		if k.outcome == refused {
			c.prove(k)
		}
		dead <- t.dead()
		c.mu.Unlock()
		c.follow(k)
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
	var last *trace
	for _, t := range c.traces {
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

// knocked is a knock that has ended.
type knocked struct {
	addr    netip.AddrPort
	began   time.Time
	outcome outcome
	proc    uint64 // the process that answered
}

// knock asks which process listens at an address, and records any proof of death.
func (c *Cluster) knock(a netip.AddrPort, timeout time.Duration) knocked {
	k := knocked{addr: a, began: time.Now()}
	k.outcome, k.proc = c.tr.knock(a, timeout)
	if k.outcome == answered {
		c.mu.Lock()
		c.prove(k)
		c.mu.Unlock()
	}
	return k
}

// prove marks all processes of an address as dead, except the one that has answered. Called with mu held.
func (c *Cluster) prove(k knocked) {
	for _, t := range c.traces {
		switch {
		case t.addr() != k.addr:
		case t.since.After(k.began): // The process may have started after the knock.
		case t.proc != k.proc && !t.dead():
			t.died = time.Now()
			c.hurry()
			c.poke()
		case t.proc == k.proc && t.dead() && !t.died.After(k.began): // It has answered after its supposed death.
			t.died = time.Time{}
			c.poke()
		}
	}
}

// spoke withdraws the proof of death of a process that still sends packets.
func (c *Cluster) spoke(p *peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.dead() && time.Since(p.died) > lastWords {
		p.died = time.Time{}
		c.poke()
	}
}

// traceOf finds the trace of a process, or begins one at addr. Called with mu held.
func (c *Cluster) traceOf(name string, proc uint64, addr netip.AddrPort) *trace {
	wire := wireName(name, proc)
	if t := c.traces[wire]; t != nil {
		return t
	}
	if len(c.traces) >= len(c.peers)+maxTraces {
		c.dropOldestTrace()
	}
	t := &trace{proc: proc, since: time.Now()}
	t.at.Store(&addr)
	c.traces[wire] = t
	return t
}

// dropOldestTrace drops the oldest trace that no peer uses. Called with mu held.
func (c *Cluster) dropOldestTrace() {
	var oldest string
	for wire, t := range c.traces {
		if inUse := c.peers[t.proc] != nil || c.gone[t.proc] != nil; inUse {
			continue
		}
		if oldest == "" || t.since.Before(c.traces[oldest].since) {
			oldest = wire
		}
	}
	delete(c.traces, oldest)
	c.tr.moved.Delete(oldest)
}

// locate finds the trace of a process that gossip names, with its present address. Called with mu held.
func (c *Cluster) locate(name string, n *memberlist.Node, m *meta) *trace {
	ip, _ := netip.AddrFromSlice(n.Addr)
	t := c.traceOf(name, process(m.Incarnation), netip.AddrPortFrom(ip.Unmap(), n.Port))
	c.noteMove(name, t, m)
	return t
}
