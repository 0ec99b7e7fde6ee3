package cluster

import (
	"errors"
	"math"
	"slices"
	"sync"
)

// ErrBusy means that the queue to a member is full. The message was dropped.
var ErrBusy = errors.New("jatah: the send queue is full")

const (
	// maxQueued is how many bytes may wait for one member: a few milliseconds on a fast network. A longer queue would
	// not help, because the protocol repeats its messages every 100 ms.
	maxQueued = 1 << 20
	// maxFlushed is how many packets a caller sends for other callers. Then a new goroutine takes over, so the call
	// returns even under constant load.
	maxFlushed = 4
)

// batcher packs the frames for one member into packets. A caller that finds it idle sends at once. Frames that arrive
// during that write share the next packet. So an idle batcher adds no delay, and a busy one saves packets. It is safe
// for concurrent use.
type batcher struct {
	from, to Incarnation
	space    int               // bytes of frames that fit a packet, > frameOverhead
	write    func(*packet)     // sends one packet
	spawn    func(func()) bool // runs a function on another goroutine, unless the cluster is closed
	drop     func()            // counts a frame that did not fit the queue

	mu      sync.Mutex
	sending bool
	queue   []*packet
}

// add queues one frame, and sends it unless another caller is sending. It copies the body.
func (b *batcher) add(k kind, id uint64, body []byte) error {
	f := frame{kind: k, id: id, body: body}
	b.mu.Lock()
	n := len(b.queue)
	fitsLastPacket := n > 0 && b.queue[n-1].Len()+frameOverhead+len(body) <= headerOverhead+b.space
	switch {
	case fitsLastPacket:
		f.write(&b.queue[n-1].Writer)
	case n*b.space < maxQueued:
		b.queue = append(b.queue, newPacket(b.from, b.to, f))
	default:
		b.mu.Unlock()
		b.drop()
		return ErrBusy
	}
	idle := !b.sending
	b.sending = true
	b.mu.Unlock()
	if !idle {
		return nil
	}
	if emptied := b.flush(maxFlushed); !emptied {
		b.spawn(func() { b.flush(math.MaxInt) })
	}
	return nil
}

// flush sends a bounded number of packets and reports whether the queue is empty. Only the caller that set sending may
// call it.
func (b *batcher) flush(turns int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ; turns > 0 && len(b.queue) > 0; turns-- {
		w := b.queue[0]
		b.queue = slices.Delete(b.queue, 0, 1)
		b.mu.Unlock()
		b.write(w)
		b.mu.Lock()
	}
	b.sending = len(b.queue) > 0
	return !b.sending
}
