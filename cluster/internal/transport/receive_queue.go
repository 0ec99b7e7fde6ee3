package transport

import (
	"bytes"
	"sync"
	"time"
)

const (
	// handOverAfter is how long a handler may run before another goroutine takes over the reading. The kernel's default
	// buffer holds a few hundred small datagrams, which is 25 ms at 20 000 a second.
	handOverAfter = 5 * time.Millisecond
	// maxQueuedInput is how many bytes may wait for the handler. Further datagrams would be stale, and are dropped.
	maxQueuedInput = 4 << 20
)

// receiveQueue passes datagrams to a handler, one at a time and in order.
// The goroutine that reads a datagram also handles it, which saves a copy.
// If the handler is slow, a second goroutine takes over the reading, so the kernel's buffer does not overflow.
// Its datagrams wait in a queue. The first goroutine ends when it has emptied that queue.
type receiveQueue struct {
	handle      func([]byte)
	drop        func()
	startReader func() // starts another reader while the present one is in deliver

	mu         sync.Mutex
	busy       bool     // a goroutine is in handle, or between two of its calls
	handedOver bool     // another goroutine has taken over the reading
	queue      [][]byte // datagrams that wait for the handler
	bytes      int      // in queue

	watchdog *time.Timer
	watching bool // the watchdog is armed
	closed   bool
}

// deliver handles one datagram and does not keep it.
// If it returns false, another goroutine now reads and the caller must stop.
func (in *receiveQueue) deliver(b []byte) bool {
	in.mu.Lock()
	if in.busy {
		in.push(b)
		in.mu.Unlock()
		return true
	}
	in.busy = true
	for {
		if !in.watching && !in.handedOver && !in.closed {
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
	keepsReading := !in.handedOver
	in.busy = false
	in.handedOver = false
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

// pop takes the oldest datagram from the queue. Called with mu held.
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
		in.watchdog = time.AfterFunc(handOverAfter, in.checkHandler)
		return
	}
	in.watchdog.Reset(handOverAfter)
}

// checkHandler runs on a timer while there is traffic. It starts another reader if the present one is in the handler.
// Many short calls delay an urgent datagram as much as one long call, so both are treated alike.
func (in *receiveQueue) checkHandler() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.watching = false
	if !in.busy || in.closed || in.handedOver {
		return
	}
	in.handedOver = true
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
