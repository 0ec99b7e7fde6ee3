package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

const storesDoc = `A hit is a call of ` + "`hit`" + ` in Python's limits, on which Flask-Limiter and slowapi are built,
or of ` + "`increment`" + ` in a store for express-rate-limit. Each uses one of 100,000 keys, with a limit of 100 a
minute. Redis is called through the storage of limits, with redis-py and hiredis, or through rate-limit-redis and
ioredis.

The callers are threads, tasks or promises of one process, which call in a loop. The time of a hit is what one of them
waits. Each store has its own process, and the two take short turns, so that a change in the machine's speed affects
both. The ratio is the median over those pairs of turns. Callers and servers share the machine's cores.

Three servers keep each key twice, so they are compared with a Redis that has a replica. A client sends all its hits to
one of them, which forwards two in three to their keys' owners.`

const (
	hitRatioUnit = "time of a hit, jatah ÷ Redis"
	hitUnit      = "µs/hit"
)

// stores lists the rows, with the client that runs each, and the last argument of its caller.
var stores = []struct{ name, client, strategy string }{
	{"limits, fixed window", pythonSync, "fixed-window"},
	{"limits, moving window", pythonSync, "moving-window"},
	{"limits.aio, fixed window", pythonAsync, "fixed-window"},
	{"express-rate-limit", node, "store"},
}

var (
	storeServers = []int{1, 3}
	fullStores   = schedule{callers: []int{1, 64}, turns: 5, warmUp: 400 * time.Millisecond,
		callTurn: 150 * time.Millisecond}
)

// Stores is the part of [Suite] that times the stores for limits and express-rate-limit. It has a page of its own.
func Stores() report.Suite {
	summary := report.Summary{Conditions: "The time of a hit through Jatah's store, as a multiple of that through " +
		"the same library's store for Redis. This page is a part of the suite [`clients`](clients.md)."}
	for _, n := range storeServers {
		for _, callers := range fullStores.callers {
			name := storeCase(n, callers)
			summary.Columns = append(summary.Columns, report.Column{Label: name, Case: name, Unit: hitRatioUnit})
		}
	}
	return report.Suite{Name: "stores", PartOf: "clients", Doc: storesDoc, Run: runStores, Summary: summary}
}

func storeCase(n, callers int) string { return fmt.Sprintf("servers=%d %s", n, callersCase(callers)) }

func runStores(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	b := &bench{schedule: fullStores, dir: o.Dir, emit: emit}
	if o.Short {
		b.turns, b.warmUp, o.Rounds = 1, 0, 1
	}
	clients, err := available(ctx, o)
	if len(clients) == 0 {
		return err
	}
	for _, n := range storeServers {
		if err := b.measureStores(ctx, o, clients, n); err != nil {
			return err
		}
	}
	return nil
}

// measureStores runs all rounds with n servers.
func (b *bench) measureStores(ctx context.Context, o report.Options, clients []client, n int) (err error) {
	redis, err := servers.RedisLike(ctx, o.Dir, n)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, redis.Stop()) }()
	nodes, err := servers.Nodes(ctx, o.Dir, n, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.Stop()) }()
	b.addresses = [2]string{strings.Join(nodes.HTTP, ","), redis.Addr}

	for round := 1; round <= o.Rounds; round++ {
		o.Log("round %d of %d: servers=%d", round, o.Rounds, n)
		for _, store := range stores {
			i := slices.IndexFunc(clients, func(c client) bool { return c.name == store.client })
			if i < 0 {
				continue
			}
			c := clients[i]
			c.name = store.name
			if err := b.measureHits(ctx, c, store.strategy, n); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	return nil
}

func (b *bench) measureHits(ctx context.Context, c client, strategy string, n int) error {
	processes, err := b.startCallers(ctx, c, strategy)
	defer stopAll(processes)
	if err != nil {
		return err
	}
	for _, callers := range b.callers {
		micros, err := b.alternate(b.callTurn, func(peer int, length time.Duration) (float64, error) {
			began := time.Now()
			_, hits, err := processes[peer].turn(callers, length)
			return report.Micros(time.Since(began)) * float64(callers) / hits, err
		})
		if err != nil {
			return err
		}
		b.emitTimes(c, storeCase(n, callers), micros, hitRatioUnit, hitUnit)
	}
	return nil
}
