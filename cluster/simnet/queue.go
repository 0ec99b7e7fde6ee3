package simnet

import (
	"cmp"
	"container/heap"
	"math"
	"time"

	"github.com/jatah-io/jatah/internal/lib/minheap"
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

// queue is a heap of events, the earliest first. One queue with one timer keeps arrivals in exact order. Separate
// timers for the same moment would fire in any order.
type queue = minheap.Heap[*event]

func (e *event) Before(o *event) bool {
	return cmp.Or(cmp.Compare(e.at, o.at), cmp.Compare(e.seq, o.seq)) < 0
}
func (e *event) SetIndex(int) {} // no event is removed early

func (n *Network) now() time.Duration { return time.Since(n.epoch) }

// schedule queues an event and sets the timer for it.
func (n *Network) schedule(e event) {
	n.scheduled++
	e.seq = n.scheduled
	heap.Push(&n.queue, &e)
	n.arm()
}

// arm sets the timer to the earliest event.
func (n *Network) arm() {
	next := idle
	if len(n.queue) > 0 {
		next = n.queue[0].at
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
	for len(n.queue) > 0 && n.queue[0].at <= now {
		if e := heap.Pop(&n.queue).(*event); e.pipe != nil {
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
	for len(n.queue) > 0 {
		if e := heap.Pop(&n.queue).(*event); e.pipe == nil {
			e.link.stats.InFlight--
			e.link.stats.Nobody++
		}
	}
	clear(n.pipes)
	n.arm()
}
