package clustertest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// steady is a network whose packets all take the same time. Random delays are drawn in the order in which goroutines
// run, so the number of forwards would depend on the scheduler.
var steady = simnet.Conditions{DelayMin: 450 * time.Microsecond, DelayMax: 450 * time.Microsecond}

// A flood for a denied key does not reach the owner. A node repeats a denial for one sync interval, or for a quarter
// of the refill time if that is shorter.
//
// This needs virtual time. If a real process stands still for 25 ms, its denial is too old, and all clients forward.
func TestAFloodOfDenialsRarelyReachesTheOwner(t *testing.T) {
	t.Parallel()
	const flooders, seconds, rate = 16, 3, 20
	for _, limit := range []jatah.Limit{
		{Name: "hybrid", Rate: jatah.PerSecond(rate)},
		{Name: "strict", Rate: jatah.PerSecond(rate), Mode: jatah.Strict},
	} {
		t.Run(limit.Name, func(t *testing.T) {
			inBubble(t, 1, limit, 0, func(b *bubble) {
				b.weather(steady)
				b.start(2)
				flooded := b.hosts[0]
				if b.owner("key") == flooded {
					flooded = b.hosts[1]
				}
				allowed, denied := flood(b.t, flooded.life.Load().lim, flooders, seconds*time.Second)
				forwards := int64(flooded.node().Inspect().Stats().Forward.Sent)
				b.t.Logf("%d allowed, %d denied, %d forwards", allowed, denied, forwards)

				// Each admission and each expired denial may cause a forwarded request. All clients forward until the first denial
				// arrives, and once more until the node knows that this is a flood.
				const ticks = 10 * seconds
				if most := allowed + ticks + 3*flooders; forwards > most {
					b.t.Errorf("%d forwards for %d allowed, want at most %d", forwards, allowed, most)
				}
				if least, most := int64(rate*seconds), int64(rate+rate*seconds); allowed < least || allowed > most {
					b.t.Errorf("%d allowed, want %d to %d", allowed, least, most)
				}
			})
		})
	}
}

// flood lets each client take from the key "key" about every millisecond.
func flood(t *testing.T, l *jatah.Limiter, clients int, length time.Duration) (allowed, denied int64) {
	var passed, failed atomic.Int64
	var running sync.WaitGroup
	end := time.Now().Add(length)
	for i := range clients {
		running.Go(func() {
			for time.Now().Before(end) {
				if l.Take(t.Context(), "key", 1).OK {
					passed.Add(1)
				} else {
					failed.Add(1)
				}
				time.Sleep(time.Millisecond + time.Duration(i)*time.Microsecond)
			}
		})
	}
	running.Wait()
	return passed.Load(), failed.Load()
}
