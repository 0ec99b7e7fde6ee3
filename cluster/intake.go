package cluster

import (
	"bytes"
	"sync"
	"time"
)

const (
	// relieveAfter is how long a handler may run before another goroutine takes over the reading. The kernel's default
	// buffer holds a few hundred small datagrams, which is 25 ms at 20 000 a second.
	relieveAfter = 5 * time.Millisecond
	// maxTaken is how many bytes may wait for the handler. Further datagrams are dropped, because they would be stale.
	maxTaken = 4 << 20
)

// intake passes datagrams to a handler, one at a time and in order. The goroutine that reads a datagram also handles
// it, which saves a copy. If the handler is slow, a second goroutine takes over the reading, so the kernel's buffer
// does not overflow. Its datagrams wait in a queue. The first goroutine ends when it has emptied that queue.
type intake struct {
	handle func([]byte)
	drop   func()
	read   func() // starts another reader while the present one is in take

	mu       sync.Mutex
	busy     bool     // a goroutine is in handle, or between two of its calls
	relieved bool     // another goroutine has taken over the reading
	queue    [][]byte // datagrams that wait for the handler
	bytes    int

	watch    *time.Timer
	watching bool
	closed   bool
}

// take handles one datagram and does not keep it. If it returns false, another goroutine now reads and the caller must
// stop.
func (in *intake) take(b []byte) bool {
	in.mu.Lock()
	if in.busy {
		in.push(b)
		in.mu.Unlock()
		return true
	}
	in.busy = true
	for {
		if !in.watching && !in.relieved && !in.closed {
			in.lookAgain()
		}
		in.mu.Unlock()
		in.handle(b)
		in.mu.Lock()
		if len(in.queue) == 0 {
			break
		}
		b = in.pop()
	}
	stays := !in.relieved
	in.busy = false
	in.relieved = false
	in.mu.Unlock()
	return stays
}

// push is called with mu held.
func (in *intake) push(b []byte) {
	if in.bytes+len(b) > maxTaken {
		in.drop()
		return
	}
	in.queue = append(in.queue, bytes.Clone(b))
	in.bytes += len(b)
}

// pop takes the oldest datagram from the queue. Called with mu held.
func (in *intake) pop() []byte {
	b := in.queue[0]
	in.queue[0] = nil
	in.queue = in.queue[1:]
	in.bytes -= len(b)
	return b
}

// lookAgain sets the timer. Called with mu held.
func (in *intake) lookAgain() {
	in.watching = true
	if in.watch == nil {
		in.watch = time.AfterFunc(relieveAfter, in.look)
		return
	}
	in.watch.Reset(relieveAfter)
}

// look runs on a timer while there is traffic. It starts another reader if the present one is in the handler.
// Many short calls delay an urgent datagram as much as one long call, so both are treated alike.
func (in *intake) look() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.watching = false
	if !in.busy || in.closed || in.relieved {
		return
	}
	in.relieved = true
	in.read()
}

func (in *intake) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	if in.watch != nil {
		in.watch.Stop()
	}
}
