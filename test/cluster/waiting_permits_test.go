package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// jobFleet is a settled cluster with the concurrency limit "jobs". A round trip takes 1 ms.
type jobFleet struct{ *testnode.Cluster }

func startJobPeers(t *testing.T, peers int, limit jatah.Limit) jobFleet {
	return jobFleet{testnode.StartFleet(t, scale.FirstSeed(), 0, peers, []jatah.Limit{limit})}
}

func jobsAtOnce(most int64) jatah.Limit { return limittest.Permits(most, time.Minute) }

func (f jobFleet) at(host int) *jatah.Limiter { return f.Limiter(host, "jobs") }

// keyOf returns a key that a host owns.
func (f jobFleet) keyOf(host int) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("key-", i); ownerOf(f.Cluster, "jobs", key) == host {
			return key
		}
	}
}

// A jobLog counts the jobs of some workers. It is safe for concurrent use.
type jobLog struct {
	mu            sync.Mutex
	each          []int
	running, peak int
	lastStart     time.Time
	gap           time.Duration // the longest between two starts

	cancel  context.CancelFunc
	workers sync.WaitGroup
}

// An acquirer waits for a permit, and returns what releases it.
type acquirer func(context.Context) (release func(context.Context) error, err error)

// startWorkers runs jobs of one length in a loop for each acquirer, until stop is called.
func startWorkers(tb testing.TB, job, stagger time.Duration, acquirers []acquirer) *jobLog {
	ctx, cancel := context.WithCancel(context.Background())
	log := &jobLog{each: make([]int, len(acquirers)), lastStart: time.Now(), cancel: cancel}
	for i, acquire := range acquirers {
		log.workers.Go(func() {
			for ctx.Err() == nil {
				release, err := acquire(ctx)
				if err != nil {
					if ctx.Err() == nil {
						tb.Errorf("worker %d: %v", i, err)
					}
					return
				}
				log.run(ctx, i, job)
				_ = release(ctx) // a lost permit shows as a peak
			}
		})
		time.Sleep(stagger)
	}
	return log
}

// work starts an embedded worker at each of the hosts.
func (f jobFleet) work(key string, job time.Duration, hosts ...int) *jobLog {
	var acquirers []acquirer
	for _, host := range hosts {
		l := f.at(host)
		acquirers = append(acquirers, func(ctx context.Context) (func(context.Context) error, error) {
			p, d := l.AcquireWait(ctx, key, 0)
			return p.Release, d.Err
		})
	}
	return startWorkers(f.T, job, 0, acquirers)
}

func (log *jobLog) run(ctx context.Context, worker int, d time.Duration) {
	log.mu.Lock()
	log.each[worker]++
	log.running++
	log.peak, log.gap, log.lastStart = max(log.peak, log.running), max(log.gap, time.Since(log.lastStart)), time.Now()
	log.mu.Unlock()
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	log.running--
}

func (log *jobLog) stop() {
	log.mu.Lock()
	log.gap = max(log.gap, time.Since(log.lastStart))
	log.mu.Unlock()
	log.cancel()
	log.workers.Wait()
}

// wantShares stops the workers, and checks that each has run a part of the busiest one's jobs. Jobs that end together
// queue again in any order, so a difference of two always passes.
func (log *jobLog) wantShares(tb testing.TB, peak int, part float64) (total int) {
	tb.Helper()
	log.stop()
	least, most := slices.Min(log.each), slices.Max(log.each)
	if least == 0 || float64(least) < part*float64(most) && most-least > 2 {
		tb.Errorf("the workers have run %v jobs, want equal shares", log.each)
	}
	expect.InRange(tb, "jobs at once", log.peak, 1, peak)
	for _, n := range log.each {
		total += n
	}
	return total
}

func TestAWorkersShareDoesNotDependOnItsNode(t *testing.T) {
	t.Parallel()
	const most = 3
	type row struct {
		job        time.Duration
		rounds     int
		used, part float64
	}
	for _, placed := range scale.Rows(1, []int{8, 3, 1}, []int{5, 4, 3}, []int{2, 2, 2, 2}) {
		for _, r := range scale.NightRows(2,
			row{100 * time.Millisecond, 60, 0.95, 0.8},
			row{time.Millisecond, 300, 0.2, 0.7}, // as short as a round trip, which favors the workers at the owner
			row{2 * time.Minute, 12, 0.95, 0.8},
		) {
			if r.job > time.Minute && placed[0] != 8 { // each virtual minute costs CPU
				continue
			}
			simulateCase(t, fmt.Sprint(placed, r.job), func(t *testing.T) {
				var hosts []int
				for i, n := range placed {
					hosts = append(hosts, slices.Repeat([]int{i + 1}, n)...)
				}
				f := startJobPeers(t, len(placed), jobsAtOnce(most))
				log := f.work(f.keyOf(1), r.job, hosts...)
				time.Sleep(time.Duration(r.rounds)*r.job - r.job/2)
				used := float64(log.wantShares(t, most, r.part)) / float64(r.rounds*most)
				expect.InRange(t, "the part of the permits in use", used, r.used, 1.05)
			})
		}
	}
}

func TestAcquireWithoutWaitersGetsEveryPermitAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(3))
		began := time.Now()
		for i := range 4 {
			_, d := f.at(1+i%3).Acquire(t.Context(), "k", time.Second)
			expect.Equal(t, fmt.Sprint("call ", i), []any{d.OK, d.Err}, []any{i < 3, nil})
		}
		expect.InRange(t, "the time of all calls", time.Since(began), 0, 10*time.Millisecond)
	})
}

func TestTheWaitersOfOneNodePassInOrder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		key := f.keyOf(1)
		first, _ := f.at(1).Acquire(t.Context(), key, 0)
		passed := make(chan int, 20)
		var calls sync.WaitGroup
		for i := range cap(passed) {
			calls.Go(func() {
				p, _ := f.at(2).AcquireWait(t.Context(), key, 0)
				passed <- i
				time.Sleep(100 * time.Millisecond)
				expect.Is(t, "Release", p.Release(t.Context()), nil)
			})
			synctest.Wait()
		}
		time.Sleep(2 * time.Second)
		must(t, first.Release(t.Context()))
		calls.Wait()
		for i := range cap(passed) {
			expect.Equal(t, "the next caller", <-passed, i)
		}
	})
}

func TestAFreedPermitIsUsedAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		key := f.keyOf(1)
		const job = 1450 * time.Millisecond // it ends between two attempts of the waiter
		for _, hosts := range [][2]int{{1, 1}, {1, 2}, {2, 1}, {2, 3}, {2, 2}} {
			held, _ := f.at(hosts[0]).Acquire(t.Context(), key, 0)
			began := time.Now()
			time.AfterFunc(job, func() { expect.Is(t, "Release", held.Release(t.Context()), nil) })
			p, d := f.at(hosts[1]).AcquireWait(t.Context(), key, 0)
			limittest.WantOK(t, "AcquireWait", d)
			expect.InRange(t, fmt.Sprint("from and to host ", hosts), time.Since(began)-job, 0, 5*time.Millisecond)
			must(t, p.Release(t.Context()))
		}
	})
}

func TestManyWaitersSendLessThanAFewPollers(t *testing.T) {
	scale.SkipIfSmall(t)
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 4, jobsAtOnce(1))
		key := f.keyOf(1)
		f.at(1).Acquire(t.Context(), key, time.Minute)
		perSecond := func() int {
			time.Sleep(3 * time.Second)
			before := f.Net.Stats().Packets
			time.Sleep(10 * time.Second)
			return int(f.Net.Stats().Packets-before) / 10
		}
		log := f.work(key, 0, slices.Repeat([]int{2, 3, 4}, 100)...)
		waiting := perSecond()
		log.stop()

		ctx, cancel := context.WithCancel(t.Context())
		var pollers sync.WaitGroup
		for host := 2; host <= 4; host++ {
			pollers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
					f.at(host).Acquire(ctx, key, 0)
				}
			})
		}
		expect.InRange(t, "packets a second with 300 waiters", waiting, 0, perSecond()-30)
		cancel()
		pollers.Wait()
	})
}

func TestACallerThatGivesUpDelaysNobody(t *testing.T) {
	t.Parallel()
	for name, patience := range map[string]time.Duration{
		"while it sleeps": 400 * time.Millisecond, "before its request has arrived": 2 * time.Millisecond,
	} {
		simulateCase(t, name, func(t *testing.T) {
			f := startJobPeers(t, 3, jobsAtOnce(1))
			key := f.keyOf(1)
			held, _ := f.at(1).Acquire(t.Context(), key, 0)
			began := time.Now()
			time.AfterFunc(450*time.Millisecond, func() { expect.Is(t, "Release", held.Release(t.Context()), nil) })
			time.AfterFunc(time.Millisecond, f.DelayTo(1, []int{2}, 4*time.Millisecond, 4*time.Millisecond))
			var first sync.WaitGroup
			first.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				p, d := f.at(2).AcquireWait(ctx, key, 0)
				expect.Is(t, "the first caller", d.Err, context.DeadlineExceeded)
				expect.Equal(t, "its result", []any{p == nil, d.OK, time.Since(began)}, []any{true, false, patience})
			})
			time.Sleep(100 * time.Millisecond)
			_, d := f.at(3).AcquireWait(t.Context(), key, time.Second)
			limittest.WantOK(t, "the next caller", d)
			expect.InRange(t, "its wait", time.Since(began), 450*time.Millisecond, 460*time.Millisecond)
			first.Wait()
		})
	}
}

func TestAcquireDoesNotOvertakeWaiters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 3, jobsAtOnce(1))
		key := f.keyOf(1)
		log := f.work(key, 50*time.Millisecond, 2, 3, 2, 3)
		time.Sleep(200 * time.Millisecond)
		for range 1000 {
			if _, d := f.at(1).Acquire(t.Context(), key, time.Second); d.OK || d.Err != nil {
				t.Errorf("while others wait: got %v, want a denial", d)
				break
			}
			time.Sleep(time.Millisecond / 3)
		}
		log.stop()
		time.Sleep(20 * time.Millisecond)
		_, d := f.at(1).Acquire(t.Context(), key, time.Second)
		limittest.WantOK(t, "after they have gone", d)
	})
}

// The default fallback would issue a share at each node.
func TestWaitersOutlastTheCrashOfTheOwner(t *testing.T) {
	t.Parallel()
	for name, crash := range map[string]func(*testnode.Cluster, ...int){
		"kill": (*testnode.Cluster).Kill, "power off": (*testnode.Cluster).PowerOff,
	} {
		simulateCase(t, name, func(t *testing.T) {
			f := startJobPeers(t, 4, jobsAtOnce(2))
			key := f.keyOf(1)
			before := f.work(key, 150*time.Millisecond, 2, 3, 4, 2, 3, 4)
			idleKey := key + "'"
			for ownerOf(f.Cluster, "jobs", idleKey) != 1 {
				idleKey += "'"
			}
			time.Sleep(time.Second)
			crash(f.Cluster, 1)
			after := f.work(idleKey, 150*time.Millisecond, 2, 3, 4)
			time.Sleep(10 * time.Second)
			for _, log := range []*jobLog{before, after} {
				log.wantShares(t, 2, 0.8)
				expect.InRange(t, "the longest time without a new job", log.gap, 0, 3*time.Second)
			}
		})
	}
}

func TestAWaiterKeepsItsTurnWhenTheOwnerLeaves(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobPeers(t, 4, jobsAtOnce(1))
		key := f.keyOf(1)
		held, _ := f.at(2).Acquire(t.Context(), key, 0)
		var waiter sync.WaitGroup
		waiter.Go(func() { f.at(3).AcquireWait(t.Context(), key, time.Minute) })
		time.Sleep(10 * time.Millisecond)
		waiter.Go(func() { f.Stop(1) })
		time.Sleep(700 * time.Millisecond) // the waiter would ask by itself after a second
		must(t, held.Release(t.Context()))
		_, d := f.at(2).Acquire(t.Context(), key, time.Second)
		limittest.WantDenied(t, "a later caller", d, 0)
		waiter.Wait()
	})
}
