package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// pipe is a log whose reader may stop, or be slow.
type pipe struct {
	testlog.Log
	full    atomic.Bool
	perLine time.Duration
}

func (p *pipe) logger() *slog.Logger { return slog.New(pipeHandler{p.Handler(), p}) }

// read lets the reader go on, and waits until it has all lines.
func (p *pipe) read() {
	p.full.Store(false)
	time.Sleep(2 * time.Second)
}

type pipeHandler struct {
	slog.Handler
	pipe *pipe
}

func (h pipeHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return pipeHandler{h.Handler.WithAttrs(attrs), h.pipe}
}

func (h pipeHandler) Handle(ctx context.Context, r slog.Record) error {
	for h.pipe.full.Load() {
		time.Sleep(time.Second)
	}
	time.Sleep(h.pipe.perLine)
	return h.Handler.Handle(ctx, r)
}

func TestABlockedLogStallsNeitherAJoinNorClose(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		var log pipe
		defer log.read()
		c := testnode.NewCluster(t, 1)
		cfg := testnode.Config{Join: testnode.Addrs(3), Expect: 3, Limits: []jatah.Limit{perDay}}
		c.Open(2, cfg)
		c.Open(3, cfg)
		cfg.Logger, cfg.LogUsage = log.logger(), true
		n := c.Start(1, cfg)
		testnode.WaitReady(t, c.Nodes()...)
		log.full.Store(true)

		var published atomic.Bool
		go func() {
			_, err := n.Publish(t.Context(), limittest.Hourly("published", 5))
			published.Store(err == nil)
		}()
		l := limittest.Resolve(n, perDay.Name)
		l.Take(t.Context(), "k", 30)
		c.Crash(3)
		time.Sleep(time.Minute)
		began := time.Now()
		_, found := c.Restart(3).Lookup("published")
		expect.Equal(t, "the restarted node has the published limit", found, true)
		expect.Equal(t, "Publish has returned before its audit line", published.Load(), false)
		l.Take(t.Context(), "k", 10)
		expect.Equal(t, "Close reports the records that it gives up", n.Close() != nil, true)
		expect.InRange(t, "the time of the restart and Close", time.Since(began), 0, 15*time.Second)
		left := limittest.Peek(t, c.Limiter(2, perDay.Name), "k").Remaining
		expect.Equal(t, "remaining at another node", left, 60)

		log.read()
		expect.Equal(t, "Publish has returned", published.Load(), true)
		expect.Equal(t, "audit lines", log.Count(slog.LevelInfo, "action", "limit=published"), 1)
		expect.Equal(t, "records of usage", log.Count(slog.LevelInfo, "tokens=30")+log.Count(slog.LevelInfo, "tokens=10"), 2)
	})
}

func TestCloseFailsOnlyIfABlockedLogLosesUsage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		logUsage, blocksEarly bool
		idle                  time.Duration // between the take and Close
		fails                 bool
	}{
		"the last minute":              {logUsage: true, fails: true},
		"a flush that hangs":           {logUsage: true, blocksEarly: true, idle: 2 * time.Minute, fails: true},
		"all usage is written":         {logUsage: true, idle: 2 * time.Minute},
		"only denials and diagnostics": {},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log pipe
			defer log.read()
			n := testnode.Start(t, testnode.Config{Logger: log.logger(), LogUsage: c.logUsage, LogDenials: true}, perDay)
			limittest.Drain(limittest.Resolve(n, perDay.Name), "k")
			log.full.Store(c.blocksEarly)
			time.Sleep(c.idle)
			log.full.Store(true)
			if err := n.Close(); (err != nil) != c.fails {
				t.Errorf("%s: Close returned %v, want an error: %t", name, err, c.fails)
			}
		})
	}
}

func TestCloseWritesAllUsageToASlowLog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		log := pipe{perLine: 100 * time.Millisecond}
		n := testnode.Start(t, testnode.Config{Logger: log.logger(), LogUsage: true}, perDay)
		const keys = 2000
		for i := range keys {
			limittest.Resolve(n, perDay.Name).Take(t.Context(), fmt.Sprint(i), 1)
		}
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "records of usage", log.Count(slog.LevelInfo, "tokens=1"), keys)
	})
}
