package redisport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	jatah "github.com/jatah-io/jatah/client"
)

const (
	nodes   = 3
	writers = 16
	// calmTime is how long the load runs before and after each fault.
	calmTime = 3 * time.Second
	// longestWait ends the run if a command gets no answer, however often it is repeated.
	longestWait = 30 * time.Second
)

// trial is three nodes in the default mode, and what their counters should be.
type trial struct {
	out      io.Writer
	group    *servers.Group
	ports    []*redis.Client
	apis     []*jatah.Client
	down     [nodes]atomic.Bool // a load balancer would not use the node
	counters []counter
	crash    interval // from the signal to the end of the process; zero before the crash
}

type interval struct{ from, to time.Time }

// waits are the times that calls took, with their repeats.
type waits struct {
	*hdrhistogram.Histogram // in nanoseconds
	errors                  int
}

// newWaits returns an empty histogram with three significant digits.
func newWaits() waits { return waits{Histogram: hdrhistogram.New(1, int64(time.Hour), 3)} }

func (w *waits) String() string {
	at := func(percentile float64) time.Duration {
		return time.Duration(w.ValueAtPercentile(percentile)).Round(time.Microsecond)
	}
	return fmt.Sprintf("%7d calls, p50 %v, p99 %v, max %v, %d errors", w.TotalCount(), at(50), at(99), at(100), w.errors)
}

// Million takes so many counters through a rolling restart and a crash of their owner, under load. It prints how long
// commands and native takes wait. It fails if a counter loses or gains more than docs/reference/redis.md allows.
// The programs and their logs go into dir.
func Million(ctx context.Context, dir string, keys int, out io.Writer) (err error) {
	if keys < writers {
		return fmt.Errorf("%d counters are too few; take at least %d", keys, writers)
	}
	g, err := servers.Nodes(ctx, dir, nodes, nil, "api=1000/s")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Stop()) }()
	t := &trial{out: out, group: g, counters: make([]counter, keys)}
	defer t.closePorts()
	for i := range nodes {
		port := redis.NewClient(&redis.Options{Addr: g.Redis[i], MaxRetries: -1, DialerRetries: 1, PoolSize: writers})
		api, err := jatah.New(jatah.Config{Addrs: g.HTTP[i : i+1], Retry: jatah.Retry{Attempts: 1}})
		if err != nil {
			return err
		}
		t.ports = append(t.ports, port)
		t.apis = append(t.apis, api)
	}
	if err := t.fill(ctx); err != nil {
		return err
	}
	if err := t.phase(ctx, "calm", func(context.Context) error { return nil }); err != nil {
		return err
	}
	if err := t.phase(ctx, "rolling restart", t.restartAll); err != nil {
		return err
	}
	return t.phase(ctx, "crash of the owner", t.killOwner)
}

func (t *trial) closePorts() {
	for _, port := range t.ports {
		_ = port.Close()
	}
}

func (t *trial) restartAll(ctx context.Context) error {
	for i := range nodes {
		t.down[i].Store(true)
		if err := t.group.Procs[i].Stop(); err != nil {
			return err
		}
		if err := t.startAgain(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) killOwner(ctx context.Context) error {
	owner, err := findOwner(ctx, t.group)
	if err != nil {
		return err
	}
	t.crash.from = time.Now()
	if err := t.group.Procs[owner].Kill(); err != nil {
		return err
	}
	t.crash.to = time.Now()
	t.down[owner].Store(true)
	time.Sleep(2 * calmTime)
	return t.startAgain(ctx, owner)
}

func (t *trial) startAgain(ctx context.Context, i int) error {
	if err := t.group.StartAgain(ctx, i); err != nil {
		return err
	}
	t.down[i].Store(false)
	return t.group.Settle(ctx)
}

// phase causes a fault under load, prints the waits, and then checks every counter.
func (t *trial) phase(ctx context.Context, name string, fault func(context.Context) error) error {
	begin := time.Now()
	loading, stop := context.WithCancel(ctx)
	var load sync.WaitGroup
	var each [writers]waits
	takes := newWaits()
	var errs [writers + 2]error
	for i := range writers {
		each[i] = newWaits()
		load.Go(func() { errs[i] = t.write(loading, i, &each[i]) })
	}
	load.Go(func() { errs[writers] = t.take(loading, &takes) })
	time.Sleep(calmTime)
	errs[writers+1] = fault(ctx)
	time.Sleep(calmTime)
	stop()
	load.Wait()
	commands := newWaits()
	for i := range each {
		commands.Merge(each[i].Histogram)
		commands.errors += each[i].errors
	}
	fmt.Fprintf(t.out, "%s, %.1f s\n  INCR:         %v\n  native takes: %v\n",
		name, time.Since(begin).Seconds(), &commands, &takes)
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	return t.check(ctx)
}

// repeat calls one running node after another until a call succeeds. It records the whole wait.
func (t *trial) repeat(w *waits, call func(node int) error) error {
	begin := time.Now()
	for node := rand.IntN(nodes); ; node = (node + 1) % nodes {
		if t.down[node].Load() {
			continue
		}
		err := call(node)
		if err == nil || time.Since(begin) > longestWait {
			return errors.Join(err, w.RecordValue(int64(time.Since(begin))))
		}
		w.errors++
		time.Sleep(time.Millisecond)
	}
}

// write increases random counters, one at a time, until ctx ends. No two writers share a counter.
func (t *trial) write(ctx context.Context, writer int, w *waits) error {
	for ctx.Err() == nil {
		i := rand.IntN(len(t.counters)/writers)*writers + writer
		err := t.repeat(w, func(node int) error {
			sent := time.Now()
			err := t.ports[node].Incr(context.WithoutCancel(ctx), keyOf(i)).Err()
			t.counters[i].record(interval{sent, time.Now()}, err)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// take uses a native limit over HTTP, up to 500 times a second, until ctx ends.
func (t *trial) take(ctx context.Context, w *waits) error {
	for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
		key := jatah.Key{strconv.Itoa(rand.IntN(100))}
		err := t.repeat(w, func(node int) error {
			return t.apis[node].Limiter("api").Take(context.WithoutCancel(ctx), key, 1).Err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
