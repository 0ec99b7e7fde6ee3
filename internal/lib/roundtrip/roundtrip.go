// Package roundtrip estimates the round-trip time to other nodes, so that timeouts can adapt to it, and bounds the
// retransmissions to a node that responds slowly.
//
// The estimate should cover only the network path, because a timeout that grew with queueing, stalls or packet loss
// would hide a fault. A queue that never empties looks just like distance, however, so the configuration sets an upper
// bound: see [Longest].
package roundtrip

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// Max is the longest round trip that timeouts adapt to. A node that answers more slowly counts as failing.
	Max = 400 * time.Millisecond
	// MaxLAN takes the place of Max unless the nodes are configured as far apart. It covers the zones of a region.
	MaxLAN = 10 * time.Millisecond
	// A round trip rises only after riseSamples longer samples in a row, which span riseTime.
	// A stall of either node spoils the samples of one moment, however long it lasts.
	riseSamples = 4
	riseTime    = time.Second
	// riseNotable is the least rise that is worth more samples.
	riseNotable = 5 * time.Millisecond
)

// Longest returns the longest round trip that timeouts adapt to, in a wide area network or in any other.
func Longest(wan bool) time.Duration {
	//jatah:mutant distance-must-be-configured
	if wan {
		return Max
	}
	return MaxLAN
}

// Path is the round trip to one node: the least of the recent samples, as min_rtt in BBR (Cardwell et al., 2016).
// It falls with the first shorter sample. It rises within 2 s, if samples come four times a second or more.
// The zero value has no sample. A Path is safe for concurrent use, and must not be copied.
type Path struct {
	value   clock.AtomicDuration // 0: too few samples yet
	settled atomic.Bool

	mu     sync.Mutex
	longer int           // samples in a row that were longer than value
	least  time.Duration // of these samples
	since  clock.Instant // when the first of them came
}

// Add records the time between a request and its response.
func (p *Path) Add(sample time.Duration, now clock.Instant) {
	sample = min(max(sample, 1), Max)
	p.mu.Lock()
	defer p.mu.Unlock()
	value := p.value.Load()
	if sample <= value {
		p.value.Store(sample)
		p.settled.Store(true)
		p.longer = 0
		return
	}
	if p.longer == 0 {
		p.least = sample
		p.since = now
	}
	p.longer++
	p.least = min(p.least, sample)
	// a new node far away cannot wait a second for its first value
	longEnough := value == 0 || now.Sub(p.since) >= riseTime
	if p.longer >= riseSamples && longEnough {
		value = p.least
		p.value.Store(value)
		p.longer = 0
	}
	p.settled.Store(value != 0 && sample < value+max(riseNotable, value/4))
}

// Load returns the round trip, up to Max.
// It is 0 before the fourth sample, because one slow packet must not count.
func (p *Path) Load() time.Duration { return p.value.Load() }

// Settled reports whether the round trip is known and the last sample was not much longer.
func (p *Path) Settled() bool { return p.settled.Load() }

// Farthest is the longest round trip to any member of the cluster. One goroutine stores it, and all may read it.
// The zero value stands for a cluster without distances.
type Farthest struct{ clock.AtomicDuration }

// Wait returns how long to wait for a member that answers at once. The result is least or more.
// Three round trips leave time to detect a lost packet and retry.
func (f *Farthest) Wait(least time.Duration) time.Duration { return max(least, 3*f.Load()) }
