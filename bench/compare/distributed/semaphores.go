package distributed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/proc"
)

// permitTTL outlasts a measurement, so that no holder has to renew.
const permitTTL = 10 * time.Minute

// pollInterval is the mean time between two tries of a semaphore that polls.
const pollInterval = 10 * time.Millisecond

// A semaphore has slots for each key, which callers acquire and release.
type semaphore struct {
	name, note string
	procs      []*proc.Process
	// prepare readies new keys with so many slots each. It is nil if they need nothing.
	prepare func(ctx context.Context, keys []string, slots int) error
	// acquire waits for one of the key's slots, of which there are 1 or permitCallers. Each caller has a number.
	acquire func(ctx context.Context, caller int, key string, slots int) (release func() error, err error)
}

// A redisSemaphore makes a semaphore on a running Redis.
type redisSemaphore func(name string, g *servers.Group, db rueidis.Client) semaphore

// trySlot frees the slots that have expired, and adds a holder if one is free.
var trySlot = rueidis.NewLuaScript(`
local now = tonumber(redis.call('TIME')[1])
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)
if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[1]) then return 0 end
redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[3])
redis.call('EXPIRE', KEYS[1], ARGV[2])
return 1`)

// lastHolder numbers the holders of Redis's slots.
var lastHolder atomic.Int64

func newHolder() string { return strconv.FormatInt(lastHolder.Add(1), 10) }

func pollingSemaphore(name string, g *servers.Group, db rueidis.Client) semaphore {
	ttl := strconv.Itoa(int(permitTTL.Seconds()))
	s := semaphore{name: name, procs: g.Procs}
	s.note = fmt.Sprintf("a script on a sorted set of holders, tried again about every %v; rueidis, %s",
		pollInterval, g.Note)
	s.acquire = func(ctx context.Context, _ int, key string, slots int) (func() error, error) {
		holder := newHolder()
		release := func() error { return db.Do(ctx, db.B().Zrem().Key(key).Member(holder).Build()).Error() }
		for {
			got, err := trySlot.Exec(ctx, db, []string{key}, []string{strconv.Itoa(slots), ttl, holder}).AsBool()
			if got || err != nil {
				return release, err
			}
			sleep(ctx, pollInterval/2+rand.N(pollInterval))
		}
	}
	return s
}

func blockingSemaphore(name string, g *servers.Group, db rueidis.Client) semaphore {
	s := semaphore{name: name, procs: g.Procs}
	s.note = "`BLPOP` on a list of free slots, and a sorted set of holders, in one round trip; nothing fills the " +
		"list or frees the slots of dead holders while it is measured"
	free := func(key string) rueidis.Completed { return db.B().Rpush().Key(key).Element("slot").Build() }
	do := func(ctx context.Context, commands ...rueidis.Completed) (err error) {
		for _, reply := range db.DoMulti(ctx, commands...) {
			err = errors.Join(err, reply.Error())
		}
		return err
	}
	s.prepare = func(ctx context.Context, keys []string, slots int) error {
		var commands []rueidis.Completed
		for _, key := range keys {
			for range slots {
				commands = append(commands, free(key))
			}
		}
		return do(ctx, commands...)
	}
	s.acquire = func(ctx context.Context, _ int, key string, _ int) (func() error, error) {
		holder, holders, since := newHolder(), key+":holders", float64(time.Now().Unix())
		release := func() error { return do(ctx, db.B().Zrem().Key(holders).Member(holder).Build(), free(key)) }
		return release, do(ctx, db.B().Blpop().Key(key).Timeout(0).Build(),
			db.B().Zadd().Key(holders).ScoreMember().ScoreMember(since, holder).Build())
	}
	return s
}

// slotsLimit names the limit that has so many permits for each key.
func slotsLimit(slots int) string { return "slots" + strconv.Itoa(slots) }

// clientSemaphore starts n servers, and calls them through one Go client.
func clientSemaphore(ctx context.Context, name, dir string, n int, all *cleanup) (s semaphore, err error) {
	var limits []string
	for _, slots := range []int{1, permitCallers} {
		limits = append(limits,
			fmt.Sprintf("%s=algorithm=concurrency,max=%d,ttl=%v,fallback=wait", slotsLimit(slots), slots, permitTTL))
	}
	g, err := servers.Nodes(ctx, dir, n, nil, limits...)
	if err != nil {
		return s, err
	}
	all.add(g.Stop)
	c, err := client.New(client.Config{Addrs: g.HTTP, Timeout: 10 * time.Second})
	if err != nil {
		return s, err
	}
	s = semaphore{name: name, procs: g.Procs, note: "`AcquireWait` of one client that has all addresses"}
	s.acquire = func(ctx context.Context, _ int, key string, slots int) (func() error, error) {
		permit, d := c.Limiter(slotsLimit(slots)).AcquireWait(ctx, client.Key{key}, 0)
		return func() error { return permit.Release(ctx) }, d.Err
	}
	return s, nil
}

// embeddedSemaphore starts three peers in this process, which talk over the loopback interface.
func embeddedSemaphore(ctx context.Context, name string, all *cleanup) (s semaphore, err error) {
	addrs, err := proc.Addresses(3)
	if err != nil {
		return s, err
	}
	var nodes []*jatah.Node
	limiters := map[int][]*jatah.Limiter{}
	for i, addr := range addrs {
		node, err := jatah.Start(ctx, jatah.Config{
			Node: fmt.Sprint("p", i), Bind: addr, Join: addrs[:i], StateDir: "none", Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return s, err
		}
		all.add(func() error {
			_ = node.Close() // a handoff that fails after the measurement does not matter
			return nil
		})
		nodes = append(nodes, node)
		for _, slots := range []int{1, permitCallers} {
			limiters[slots] = append(limiters[slots], node.MustDefine(jatah.Limit{Name: slotsLimit(slots),
				Algorithm: jatah.Concurrency, Max: int64(slots), TTL: permitTTL, Fallback: jatah.FallbackWait}))
		}
	}
	for _, node := range nodes {
		if err := awaitMembers(ctx, node, len(nodes), time.Now().Add(30*time.Second)); err != nil {
			return s, err
		}
	}
	s = semaphore{name: name, note: "`AcquireWait`; the callers are spread over the peers, which share one process"}
	s.acquire = func(ctx context.Context, caller int, key string, slots int) (func() error, error) {
		permit, d := limiters[slots][caller%len(nodes)].AcquireWait(ctx, key, 0)
		return func() error { return permit.Release(ctx) }, d.Err
	}
	return s, nil
}
