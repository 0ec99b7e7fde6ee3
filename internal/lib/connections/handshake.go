package connections

import (
	"cmp"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// tlsBytes is what a connection with TLS adds: its keys, and the buffers for one record each way.
const tlsBytes = 40 << 10

// BeginHandshake marks the connection as TLS and accounts for the additional memory.
//
// A handshake costs the server far more CPU time than it costs a client that replays a recorded hello. Until
// EndHandshake, a Read that has received input therefore waits for a turn, which lasts until the next Read, Write or
// Close. The server must not block on anything else during a turn.
func (c *Conn) BeginHandshake() {
	c.handshake.granted = make(chan struct{}, 1)
	c.handshake.running.Store(true)
	c.pool.mu.Lock() // not lockFor: net/http calls this between two accepts
	defer c.pool.mu.Unlock()
	c.addFixed(tlsBytes)
}

// EndHandshake lets the connection read without turns. It does nothing if no handshake runs.
func (c *Conn) EndHandshake() {
	if c.handshake.running.Swap(false) {
		c.turns().cancel(c)
		c.turns().release(c)
	}
}

// handshake is the part of a Conn that takes turns.
type handshake struct {
	running atomic.Bool
	hasTurn atomic.Bool   // changes only with turns.mu held
	granted chan struct{} // ends a wait, with or without a turn
}

func (c *Conn) turns() *turns { return &c.pool.turns[c.port] }

// turns limits the concurrent handshakes of a port. Go's scheduler has no priorities, so a thousand runnable handshakes
// would delay the listener, the probes and the lease by a thousand signatures.
//
// Addresses are served round robin. Within an address the oldest connection goes first, so that handshakes in progress
// finish.
type turns struct {
	mu      sync.Mutex
	free    int
	waiting map[netip.Addr][]*Conn // oldest first
	round   []netip.Addr           // the keys of waiting; the first is next
}

// turnsOfPort leaves half of the processors to other work.
func turnsOfPort() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// await returns when c has a turn, is evicted, or has ended its handshake.
func (t *turns) await(c *Conn) {
	if t.enqueue(c) {
		<-c.handshake.granted
		return
	}
	runtime.Gosched() // on a single processor, the other handshakes could not line up otherwise
}

// enqueue gives c a free turn, or reports that c must wait.
func (t *turns) enqueue(c *Conn) (waits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.handshake.running.Load() || c.Err() != nil { // cancel may have run already
		return false
	}
	if t.free > 0 {
		t.free--
		c.handshake.hasTurn.Store(true)
		return false
	}
	queue := t.waiting[c.address]
	if len(queue) == 0 {
		t.round = append(t.round, c.address)
	}
	i, _ := slices.BinarySearchFunc(queue, c, byAge)
	t.waiting[c.address] = slices.Insert(queue, i, c)
	return true
}

func byAge(a, b *Conn) int { return cmp.Compare(a.born, b.born) }

// release passes on the turn of c, if c has one.
func (t *turns) release(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.handshake.hasTurn.Swap(false) {
		return
	}
	if len(t.round) == 0 {
		t.free++
		return
	}
	address := t.round[0]
	t.round = append(t.round[1:], address)
	next := t.waiting[address][0]
	next.handshake.hasTurn.Store(true)
	t.wake(address, 0)
}

// endTurn is release without a lock for a connection that has no turn.
func (c *Conn) endTurn() {
	if c.handshake.hasTurn.Load() {
		c.turns().release(c)
	}
}

// cancel ends the wait of c. If c already has a turn it keeps it, because it is still computing.
func (t *turns) cancel(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i, found := slices.BinarySearchFunc(t.waiting[c.address], c, byAge); found {
		t.wake(c.address, i)
	}
}

// wake removes a connection from the queue of an address and unblocks it. It is called with mu held.
func (t *turns) wake(address netip.Addr, i int) {
	queue := t.waiting[address]
	queue[i].handshake.granted <- struct{}{}
	if len(queue) > 1 {
		t.waiting[address] = slices.Delete(queue, i, i+1)
		return
	}
	delete(t.waiting, address)
	t.round = slices.DeleteFunc(t.round, func(other netip.Addr) bool { return other == address })
}
