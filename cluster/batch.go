package cluster

import (
	"errors"
	"math"
	"slices"
	"sync"
)

// ErrBusy: more is waiting to be sent to a member than the network takes; the message was dropped.
var ErrBusy = errors.New("cluster: too much waiting to be sent")

const (
	// maxQueued is how many bytes may wait for one member: some milliseconds of a fast network.
	// What waits longer is of no use to a protocol that repeats itself every 100 ms.
	maxQueued = 1 << 20
	// maxTurns is how many packets a caller sends on behalf of others before a goroutine of its
	// own takes over, so that nobody's call lasts as long as the load does.
	maxTurns = 4
)

// batcher packs frames to one member into packets. Whoever finds it idle sends at once, in
// its own call; frames that come meanwhile wait and leave together in the next packet. So there is
// no delay at rest and no packet more than needed under load. Safe for concurrent use.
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

// add queues one frame and sends if nobody is. The body is copied.
func (b *batcher) add(k kind, id uint64, body []byte) error {
	b.mu.Lock()
	switch f, n := (frame{k, id, body}), len(b.queue); {
	case n > 0 && b.queue[n-1].Len()+frameOverhead+len(body) <= headOverhead+b.space:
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
	if idle && !b.flush(maxTurns) {
		b.spawn(func() { b.flush(math.MaxInt) })
	}
	return nil
}

// flush sends at most so many packets, and says whether none is left. Only the caller that set sending may call it.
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
