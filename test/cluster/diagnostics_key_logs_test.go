package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// keyTotals are the sums of each key, by "limit key name", where name is that of an attribute in the log.
type keyTotals struct {
	mu   sync.Mutex
	sums map[string]int64
}

func (k *keyTotals) add(limit, key any, name string, n int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n != 0 && limit != "total" { // callers do not see what the parent has decided
		k.sums[fmt.Sprintln(limit, key, name)] += n
	}
}

// call makes a random call, and adds what its caller sees.
func (k *keyTotals) call(ctx context.Context, l *jatah.Limiter, key string, random *rand.Rand) {
	cost, counted := int64(random.IntN(4)), "tokens"
	var d jatah.Decision
	switch random.IntN(30) {
	case 0:
		d, counted = l.Charge(ctx, key, cost), "charged"
	case 1:
		d, counted = l.Refund(ctx, key, cost), "refunded"
	case 2, 3:
		d = l.Reserve(ctx, key, cost, 50*time.Millisecond)
	default:
		d = l.Take(ctx, key, cost)
	}
	switch {
	case d.OK:
		k.add(l.Name(), key, counted, cost)
	case d.Err == nil:
		k.add(l.Name(), key, "requests", 1)
	}
}

// takeAll adds the tokens of all requests if they pass, and otherwise a denial for each request that was denied.
func (k *keyTotals) takeAll(ctx context.Context, n *jatah.Node, requests ...jatah.Request) {
	result := n.TakeAll(ctx, requests)
	for i, r := range requests {
		switch {
		case result.OK:
			k.add(r.Limiter.Name(), r.Key, "tokens", r.Cost)
		case result.Err == nil && !result.Decisions[i].OK:
			k.add(r.Limiter.Name(), r.Key, "requests", 1)
		}
	}
}

// The limits make the nodes decide in every way: from cells, records, allowances, grants and cached denials, by
// forwarding, under a parent, by a guarantee, in a take-all, and by a block. The callers do not stop while a node
// closes, and a minute ends meanwhile.
func TestKeyLogsEqualWhatCallersSawInARollingRestart(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		limits := []jatah.Limit{
			{Name: "ample", Rate: jatah.PerSecond(10_000)},
			{Name: "tight", Rate: jatah.PerSecond(40), Burst: 10},
			{Name: "slow", Rate: jatah.PerDay(100)},
			{Name: "split", Rate: jatah.PerSecond(30), Mode: jatah.Split},
			{Name: "child", Rate: jatah.PerSecond(1000), Parent: "total"},
			{Name: "tenant", Rate: jatah.PerSecond(20), Parent: "total", Guaranteed: jatah.PerSecond(2)},
			{Name: "total", Rate: jatah.PerSecond(60), Burst: 300},
		}
		time.Sleep(52 * time.Second)
		var log testlog.Log
		c := testnode.StartCluster(t, 3,
			testnode.Config{Limits: limits, Logger: log.Logger(), LogDenials: true, LogUsage: true})
		limittest.SetOverride(t, c.Node(1), "ample", jatah.Override{Key: "k1", Block: true})

		seen := keyTotals{sums: map[string]int64{}}
		running, stop := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		for host := 1; host <= 3; host++ {
			for i, limit := range limits[:6] {
				callers.Go(func() {
					random := rand.New(rand.NewPCG(scale.FirstSeed(), uint64(10*host+i)))
					for running.Err() == nil {
						n := c.Node(host)
						l, _ := n.Lookup(limit.Name)
						other, _ := n.Lookup(limits[random.IntN(6)].Name)
						key := fmt.Sprint("k", random.IntN(1+random.IntN(5))) // k0 is the busiest
						if other != l && random.IntN(2) == 0 {
							seen.takeAll(t.Context(), n, jatah.Request{Limiter: l, Key: key, Cost: 1},
								jatah.Request{Limiter: other, Key: key, Cost: 2})
						} else {
							seen.call(t.Context(), l, key, random)
						}
						time.Sleep(time.Duration(random.IntN(30_000)) * time.Microsecond)
					}
				})
			}
		}
		for host := 1; host <= 3; host++ {
			time.Sleep(3 * time.Second)
			c.RollingRestart(0, host)
		}
		time.Sleep(2 * time.Second)
		c.Stop(1, 2, 3)
		stop()
		callers.Wait()

		logged := keyTotals{sums: map[string]int64{}}
		for _, name := range []string{"requests", "tokens", "charged", "refunded"} {
			for _, r := range log.Find(slog.LevelInfo, "key", "first", name) {
				logged.add(r.Attrs["limit"], r.Attrs["key"], name, r.Attrs[name].(int64))
			}
		}
		expect.Equal(t, "sums", logged.sums, seen.sums)
		for _, cause := range []string{"quota", "block", "parent"} {
			expect.InRange(t, "records with the cause "+cause, log.Count(slog.LevelInfo, "cause="+cause), 1, 200)
		}
	})
}
