package transport

import (
	"bytes"
	"sync"
	"time"
)

const (
	// handoffAfter is how long a handler may run before another goroutine takes over the socket. The kernel's default
	// buffer holds a few hundred small datagrams, which is 25 ms at 20,000 per second.
	handoffAfter = 5 * time.Millisecond
	// maxQueuedInput is how many bytes may wait for the handler. Further datagrams would be stale, and are dropped.
	maxQueuedInput = 4 << 20
)

// receiveQueue passes datagrams to a handler, one at a time and in order. The goroutine that reads a datagram also
// handles it, which saves a copy. If the handler is slow, a second goroutine takes over the socket and queues what it
// reads, so that the kernel's buffer does not overflow. The first goroutine drains that queue and then exits.
type receiveQueue struct {
	handle      func([]byte)
	drop        func()
	startReader func() // starts another reader while the current one is in deliver

	mu        sync.Mutex
	busy      bool     // a goroutine is in handle, or between two of its calls
	handedOff bool     // another goroutine has taken over the socket
	queue     [][]byte // datagrams that wait for the handler
	bytes     int      // in queue

	watchdog *time.Timer
	watching bool // the watchdog is armed
	closed   bool
}

// deliver handles one datagram and does not retain it. If it returns false, another goroutine has taken over the socket
// and the caller must stop reading.
func (in *receiveQueue) deliver(b []byte) bool {
	in.mu.Lock()
	if in.busy {
		in.push(b)
		in.mu.Unlock()
		return true
	}
	in.busy = true
	for {
		if !in.watching && !in.handedOff && !in.closed {
			in.armWatchdog()
		}
		in.mu.Unlock()
		in.handle(b)
		in.mu.Lock()
		if len(in.queue) == 0 {
			break
		}
		b = in.pop()
	}
	keepsReading := !in.handedOff
	in.busy = false
	in.handedOff = false
	in.mu.Unlock()
	return keepsReading
}

// push queues a copy of a datagram, or drops the datagram if the queue is full. Called with mu held.
func (in *receiveQueue) push(b []byte) {
	if in.bytes+len(b) > maxQueuedInput {
		in.drop()
		return
	}
	in.queue = append(in.queue, bytes.Clone(b))
	in.bytes += len(b)
}

// pop removes the oldest datagram from the queue. Called with mu held.
func (in *receiveQueue) pop() []byte {
	b := in.queue[0]
	in.queue[0] = nil
	in.queue = in.queue[1:]
	in.bytes -= len(b)
	return b
}

// armWatchdog sets the timer. Called with mu held.
func (in *receiveQueue) armWatchdog() {
	in.watching = true
	if in.watchdog == nil {
		in.watchdog = time.AfterFunc(handoffAfter, in.checkHandler)
		return
	}
	in.watchdog.Reset(handoffAfter)
}

// checkHandler runs on a timer while there is traffic, and starts another reader if the current one is in the handler.
// Many short calls delay an urgent datagram as much as one long call, so it does not distinguish them.
func (in *receiveQueue) checkHandler() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.watching = false
	if !in.busy || in.closed || in.handedOff {
		return
	}
	in.handedOff = true
	in.startReader()
}

func (in *receiveQueue) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	if in.watchdog != nil {
		in.watchdog.Stop()
	}
}
