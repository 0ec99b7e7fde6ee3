package members

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxRoundTrip is the longest round trip that waits follow. A peer that is slower counts as failing.
	MaxRoundTrip = int64(400 * time.Millisecond)
	// The round trip rises only after riseSamples longer samples in a row, which span riseTime.
	// A stall of either node spoils one or two samples, however long it lasts.
	riseSamples = 4
	riseTime    = int64(time.Second)
	// riseNotable is the least rise that is worth more heartbeats.
	riseNotable = int64(5 * time.Millisecond)
)

// roundTrip is the least recent time of a heartbeat and its echo. It is that of the path, without queues and stalls.
// It falls with the first shorter sample. It rises within two times riseTime, if there are enough samples.
type roundTrip struct {
	value   atomic.Int64 // 0: no sample yet
	settled atomic.Bool  // the last samples agree with value

	mu     sync.Mutex
	longer int   // samples in a row that were longer than value
	least  int64 // of these samples
	since  int64 // when the first of them came
}

func (r *roundTrip) add(sample, now int64) {
	sample = min(max(sample, 1), MaxRoundTrip)
	r.mu.Lock()
	defer r.mu.Unlock()
	value := r.value.Load()
	if value == 0 || sample <= value {
		r.value.Store(sample)
		r.settled.Store(value != 0) // a first sample may have met a stall
		r.longer = 0
		return
	}
	if r.longer == 0 {
		r.least = sample
		r.since = now
	}
	r.longer++
	r.least = min(r.least, sample)
	lasting := r.longer >= riseSamples && now-r.since >= riseTime
	if lasting {
		r.value.Store(r.least)
		r.longer = 0
	}
	r.settled.Store(lasting || sample < value+riseNotable)
}

// RoundTrip returns the time of a message to the peer and back, in nanoseconds, up to MaxRoundTrip.
// It is 0 for this node, for nil, and before the first echo of a heartbeat.
func (p *Peer) RoundTrip() int64 {
	if p == nil {
		return 0
	}
	return p.trip.value.Load()
}

// Measuring says that the round trip to the peer is unknown or may be rising. More heartbeats settle that sooner.
func (p *Peer) Measuring() bool { return !p.trip.settled.Load() }
