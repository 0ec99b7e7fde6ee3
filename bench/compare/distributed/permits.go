package distributed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

const permitsDoc = `This suite compares the permits of a concurrency limit under "fallback: wait" with two semaphores on
Redis, for 10 and for 10,000 keys. One Jatah server compares with one Redis. Three servers or peers compare with a Redis
that has a replica, because both then keep each key twice. Jatah's owner waits for its backup before it issues a permit,
so a failover keeps every holder. Redis does not wait for its replica. All calls use the loopback interface.

A cycle is an acquire and a release of a key that has a free slot. For its CPU time, 12 callers go through the keys, and
callers and servers count together. For its latency, there is one caller.

For a handover, each key has one slot, which is held. A second caller begins to wait for a key, and the holder releases
it 2 to 12 ms later. The figure is the time from the start of that release until the second caller has the slot. Among
embedded peers, the two callers are at different peers.`

const (
	permitCallers = 12

	cycleCPU     = "CPU µs per cycle"
	cycleLatency = "median µs of a cycle"
	handover     = "median µs of a handover"
	slowHandover = "p95 µs of a handover"

	pollingPeer  = "redis with a replica, polling"
	embeddedPeer = "jatah, 3 embedded peers"
)

// Permits is the suite of concurrency limits.
func Permits() report.Suite {
	return report.Suite{
		Name: "permits", Doc: permitsDoc, Run: runPermits, Check: checkPermits,
		Modules: []string{"github.com/redis/rueidis"},
		Summary: report.Summary{
			Conditions: "A cycle is an acquire and a release. A handover is the time from a release until a waiting " +
				"caller has the slot. All figures are µs, and the latencies are medians.",
			Columns: []report.Column{
				{Label: "CPU per cycle, 10 keys", Case: "keys=10", Unit: cycleCPU},
				{Label: "10,000 keys", Case: "keys=10000", Unit: cycleCPU},
				{Label: "latency of a cycle, 10 keys", Case: "keys=10", Unit: cycleLatency},
				{Label: "10,000 keys", Case: "keys=10000", Unit: cycleLatency},
				{Label: "handover, 10 keys", Case: "keys=10", Unit: handover},
				{Label: "10,000 keys", Case: "keys=10000", Unit: handover},
			},
		},
	}
}

// checkPermits fails if a handover takes far longer than with polling, which means that nothing wakes the waiter.
func checkPermits(set report.Set) []error {
	const most = 4
	ours, _ := set.Median("keys=10", handover, embeddedPeer)
	if polling, measured := set.Median("keys=10", handover, pollingPeer); measured && ours > most*polling {
		return []error{fmt.Errorf("a handover takes %.0f µs, want at most %d times the %.0f µs of polling",
			ours, most, polling)}
	}
	return nil
}

func runPermits(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	sizes, handovers := []int{10, 10_000}, 100
	if o.Short {
		sizes, handovers, o.Rounds = sizes[:1], 10, 1
	}
	for round := range o.Rounds {
		o.Log("round %d of %d", round+1, o.Rounds)
		for _, start := range semaphores(ctx, o.Dir) {
			var all cleanup
			s, err := start(&all) // one at a time, so that no other's background work counts
			if errors.Is(err, exec.ErrNotFound) && o.Short {
				o.Log("Redis is left out: %v", err)
				continue
			}
			for _, keys := range sizes {
				if err == nil {
					err = s.measure(ctx, keys, handovers, emit)
				}
			}
			if err = errors.Join(err, all.run()); err != nil {
				return err
			}
		}
	}
	return nil
}

// semaphores returns a function that starts each peer.
func semaphores(ctx context.Context, dir string) []func(*cleanup) (semaphore, error) {
	onRedis := func(name string, n int, kind redisSemaphore) func(*cleanup) (semaphore, error) {
		return func(all *cleanup) (s semaphore, err error) {
			g, err := servers.RedisLike(ctx, dir, n)
			if err != nil {
				return s, err
			}
			all.add(g.Stop)
			db, err := dialRueidis(g.Addr)
			if err != nil {
				return s, err
			}
			all.add(func() error { db.Close(); return nil })
			return kind(name, g, db), nil
		}
	}
	onServers := func(name string, n int) func(*cleanup) (semaphore, error) {
		return func(all *cleanup) (semaphore, error) { return clientSemaphore(ctx, name, dir, n, all) }
	}
	return []func(*cleanup) (semaphore, error){
		onRedis("redis, polling", 1, pollingSemaphore),
		onRedis("redis, blocking", 1, blockingSemaphore),
		onServers("jatah, Go client, 1 server", 1),
		onRedis(pollingPeer, 3, pollingSemaphore),
		onRedis("redis with a replica, blocking", 3, blockingSemaphore),
		onServers("jatah, Go client, 3 servers", 3),
		func(all *cleanup) (semaphore, error) { return embeddedSemaphore(ctx, embeddedPeer, all) },
	}
}

func (s semaphore) measure(ctx context.Context, keys, handovers int, emit func(report.Sample)) error {
	figure := func(unit string, value time.Duration) {
		emit(report.Sample{Case: fmt.Sprint("keys=", keys), Peer: s.name, Note: s.note, Unit: unit,
			Value: report.Micros(value)})
	}
	free, err := s.newKeys(ctx, keys, permitCallers)
	if err != nil {
		return err
	}
	t := s.cycles(free)
	if _, err := t.load(ctx, permitCallers, remoteTurn); err != nil { // warms up
		return err
	}
	sum, err := t.load(ctx, permitCallers, 3*remoteTurn)
	if err = cmp.Or(err, sum.err); err != nil {
		return err
	}
	figure(cycleCPU, sum.cpu/time.Duration(sum.decisions))

	latency := hdrhistogram.New(1, int64(time.Hour), 3)
	sum, err = t.timed(latency).load(ctx, 1, remoteTurn)
	if err = cmp.Or(err, sum.err); err != nil {
		return err
	}
	figure(cycleLatency, time.Duration(latency.ValueAtPercentile(50)))

	times, err := s.timeHandovers(ctx, keys, handovers)
	if err != nil {
		return err
	}
	slices.Sort(times)
	figure(handover, times[len(times)/2])
	figure(slowHandover, times[len(times)*95/100])
	return nil
}

// newKeys returns n keys that nobody holds, with so many slots each.
func (s semaphore) newKeys(ctx context.Context, n, slots int) (keys []string, err error) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("tenant:%d:%d:%d", n, slots, i))
	}
	if s.prepare != nil {
		err = s.prepare(ctx, keys, slots)
	}
	return keys, err
}

// cycles returns a target whose call acquires a slot and releases it.
func (s semaphore) cycles(keys []string) target {
	var calls atomic.Int64
	t := target{name: s.name, procs: s.procs, settle: 200 * time.Millisecond}
	t.nextKey = func() string { return keys[calls.Add(1)%int64(len(keys))] }
	t.take = func(ctx context.Context, key string) (bool, error) {
		release, err := s.acquire(ctx, rand.N(permitCallers), key, permitCallers)
		if err == nil {
			err = release()
		}
		return err == nil, err
	}
	return t
}

// A slot is held by a caller.
type slot struct {
	caller  int
	release func() error
	err     error
}

// timeHandovers holds the only slot of each key, and passes n slots on to callers that wait.
func (s semaphore) timeHandovers(ctx context.Context, keys, n int) (times []time.Duration, err error) {
	names, err := s.newKeys(ctx, keys, 1)
	if err != nil {
		return nil, err
	}
	held := make([]slot, keys)
	hold := func(caller, key int) {
		release, err := s.acquire(ctx, caller, names[key], 1)
		held[key] = slot{caller, release, err}
	}
	var callers sync.WaitGroup
	for caller := range permitCallers {
		callers.Go(func() {
			for key := caller; key < keys; key += permitCallers {
				hold(caller, key)
			}
		})
	}
	callers.Wait()
	for range n {
		key := rand.N(keys)
		former := held[key]
		if former.err != nil {
			return nil, former.err
		}
		var acquired time.Time
		callers.Go(func() {
			hold(former.caller+1, key)
			acquired = time.Now()
		})
		sleep(ctx, 2*time.Millisecond+rand.N(pollInterval))
		released := time.Now()
		if err := former.release(); err != nil {
			return nil, err
		}
		callers.Wait()
		if acquired.Before(released) {
			return nil, cmp.Or(held[key].err, fmt.Errorf("%s has issued one slot twice", s.name))
		}
		times = append(times, acquired.Sub(released))
	}
	for _, h := range held {
		err = cmp.Or(err, h.err)
	}
	return times, err
}
