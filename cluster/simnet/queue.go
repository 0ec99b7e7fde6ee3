package simnet

import (
	"math"
	"time"
)

// idle is the timer's deadline when no event is scheduled.
const idle = time.Duration(math.MaxInt64)

// event is the arrival of a packet or of a stream segment.
type event struct {
	at   time.Duration // since the network's epoch
	seq  uint64        // breaks ties in FIFO order
	link *link
	buf  []byte // of a packet
	pipe *pipe  // of a stream, else nil
}

// queue is a binary heap of events, the earliest first. One queue with one timer keeps arrivals in exact order.
// Separate timers for the same moment would fire in any order.
type queue struct {
	heap []event
	seq  uint64
}

func (e *event) before(o *event) bool {
	if e.at != o.at {
		return e.at < o.at
	}
	return e.seq < o.seq
}

func (q *queue) push(e event) {
	q.seq++
	e.seq = q.seq
	q.heap = append(q.heap, e)
	h := q.heap
	for i := len(h) - 1; i > 0; {
		up := (i - 1) / 2
		if !h[i].before(&h[up]) {
			break
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
}

func (q *queue) pop() event {
	h := q.heap
	first := h[0]
	last := len(h) - 1
	h[0] = h[last]
	h[last] = event{} // release the buffer
	h = h[:last]
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < last; child++ {
			if h[child].before(&h[least]) {
				least = child
			}
		}
		if least == i {
			break
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
	q.heap = h
	return first
}

func (n *Network) now() time.Duration { return time.Since(n.epoch) }

// schedule queues an event and sets the timer for it.
func (n *Network) schedule(e event) {
	n.queue.push(e)
	n.arm()
}

// arm sets the timer to the earliest event.
func (n *Network) arm() {
	next := idle
	if len(n.queue.heap) > 0 {
		next = n.queue.heap[0].at
	}
	if next == n.timerAt {
		return
	}
	n.timerAt = next
	switch {
	case next == idle:
		n.timer.Stop()
	case n.timer == nil:
		n.timer = time.AfterFunc(max(0, next-n.now()), n.run)
	default:
		n.timer.Reset(max(0, next-n.now()))
	}
}

// run delivers all events that are due. The timer calls it.
func (n *Network) run() {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.now()
	for len(n.queue.heap) > 0 && n.queue.heap[0].at <= now {
		if e := n.queue.pop(); e.pipe != nil {
			n.advance(e.pipe)
		} else {
			e.link.stats.InFlight--
			n.arrive(e.link, e.buf)
		}
	}
	n.timerAt = -1 // it has fired: set it again even for the same moment
	n.arm()
}

// arrive delivers or drops a packet, according to the links and hosts at the time of arrival.
func (n *Network) arrive(l *link, buf []byte) {
	t := n.hosts[l.To]
	switch {
	case l.From != l.To && !n.linkOpen(l):
		l.stats.Cut++
	case t == nil:
		l.stats.Nobody++
	case t.receive(n.hosts[l.From], l.From, buf):
		l.stats.Delivered++
	default:
		l.stats.Overflow++
	}
}

// drain drops all packets in flight when no host is left, so an abandoned network holds no timer or memory.
func (n *Network) drain() {
	for len(n.queue.heap) > 0 {
		if e := n.queue.pop(); e.pipe == nil {
			e.link.stats.InFlight--
			e.link.stats.Nobody++
		}
	}
	clear(n.pipes)
	n.arm()
}
