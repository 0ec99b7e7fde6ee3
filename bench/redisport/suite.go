// Package redisport measures the Redis port beside redis-server, with redis-benchmark as the client of both.
package redisport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

const baseline = "Redis"

const doc = `redis-benchmark calls each peer in turn, over loopback TCP. Clients and servers share the machine's cores.
The processor time is that of all servers of a peer, backups included. The latency is that of a whole pipeline.

- *hot key*: one key with a limit of 1 000 000 a second. Calls beyond the limit are denied, and count as calls.
- *100 000 keys*: random keys with a limit of 100 a minute.
- *script*: 100 000 keys, and a script with the commands of rate-limiter-flexible: SET NX, INCRBY and PTTL.

Redis has no CL.THROTTLE, so its rows show INCREX. Jatah sends each INCREX to the owner of its key.
The peers of Jatah are:

- *alone*: a node without a cluster.
- *the owner*: three nodes in the default mode. All calls go to the node that owns the keys.
- *one of three*: the same nodes. All calls go to another node, which forwards them.
- *one of three, cluster mode*: three nodes with redis.cluster. All calls go to one of them.
- *cluster client*: with redis.cluster, redis-benchmark --cluster sends each key to its owner. It runs three threads,
  and rounds its time up to 0.25 s, so these rates are up to a seventh too low. *Redis Cluster* is three servers without
  replicas under the same client.
- *all three*: the default mode. Three clients, one for each node, share the connections. The p99 is the worst one.
- *1 core*: each node runs with GOMAXPROCS=1.`

// script counts a request in a window, and returns the count and the time that is left.
const script = `local key, cost, window = KEYS[1], ARGV[1], ARGV[2]
redis.call('SET', key, 0, 'EX', window, 'NX')
local used, left = redis.call('INCRBY', key, cost), redis.call('PTTL', key)
if left < 0 then
  redis.call('EXPIRE', key, window)
  left = window * 1000
end
return {used, left}`

// Suite needs redis-benchmark and a redis-server with INCREX in PATH. A short run does nothing without them.
func Suite() report.Suite {
	return report.Suite{Name: "redis", Doc: doc, Baseline: baseline, Run: run, Summary: summary}
}

// row is one line of the results.
type row struct {
	name, peer            string
	target                target
	command               string // a cluster client replaces {tag}; other clients get the keys without it
	connections, pipeline int
	rate                  float64 // calls a second in the last turn; it sizes the next turn
}

func rows(t *targets) (all []*row) {
	add := func(name, variant, command string, peers ...target) {
		for _, load := range []struct{ connections, pipeline int }{{1, 1}, {1, 16}, {50, 1}, {50, 16}} {
			for _, peer := range peers {
				onlyManyConnections := len(peer.addrs) > 1 || peer.cluster || name == "script"
				if load.connections == 1 && onlyManyConnections {
					continue
				}
				all = append(all, &row{name: name, peer: peer.name + variant, target: peer, command: command,
					connections: load.connections, pipeline: load.pipeline})
			}
		}
	}
	const throttle = ", CL.THROTTLE"
	hot := []target{t.alone, t.oneOfThree, t.allThree}
	many := []target{t.alone, t.owner, t.oneOfThree, t.spread, t.cluster}
	add("hot key", "", "INCREX i UBOUND 1000000 EX 1 ENX", slices.Insert(hot, 0, t.redis)...)
	add("hot key", throttle, "CL.THROTTLE t 999999 1000000 1", hot...)
	add("100 000 keys", "", "INCREX {tag}i:__rand_int__ UBOUND 100 EX 60 ENX",
		slices.Insert(many, 0, t.redis, t.redisCluster)...)
	add("100 000 keys", throttle, "CL.THROTTLE {tag}t:__rand_int__ 99 100 60", many...)
	add("script", "", "EVALSHA "+t.sha+" 1 {tag}s:__rand_int__ 1 60",
		t.redis, t.aloneOnOneCore, t.alone, t.owner, t.oneOfThree, t.clusterOnOneCore, t.cluster)
	return all
}

func run(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	var t targets
	defer func() { err = errors.Join(err, t.stop()) }()
	if err := t.startRedis(ctx, o.Dir); err != nil {
		if !o.Short {
			return err
		}
		o.Log("left out: %v", err)
		return nil
	}
	if err := t.startNodes(ctx, o.Dir); err != nil {
		return err
	}
	all := rows(&t)
	turn := 500 * time.Millisecond
	first := -1
	if o.Short {
		turn = 0
		first = 1
		o.Rounds = 1
		all = slices.DeleteFunc(all, func(r *row) bool { return r.connections == 1 || r.pipeline > 1 })
	}
	for round := first; round <= o.Rounds; round++ { // the rounds before 1 warm up, and find the rates
		o.Log("round %d of %d", round, o.Rounds)
		for _, r := range all {
			m, err := measure(ctx, r, r.calls(turn))
			if err != nil {
				return fmt.Errorf("%s, %s: %w", r.name, r.peer, err)
			}
			r.rate = m.rate
			if round > 0 {
				emit(r.sample("calls/s", m.rate))
				emit(r.sample("p99 µs", m.p99))
				emit(r.sample("server cpu µs/call", m.cpu))
			}
		}
	}
	return nil
}

// calls returns how many calls fill a turn.
func (r *row) calls(turn time.Duration) int {
	if r.target.cluster {
		turn = turn * 7 / 2 // a cluster client rounds its time up to 0.25 s, which a long turn hides
	}
	return max(1000*r.pipeline, int(r.rate*turn.Seconds()))
}

func (r *row) sample(unit string, value float64) report.Sample {
	return report.Sample{Case: r.name, Peer: r.peer, Unit: unit, Values: []float64{value}, Note: r.target.note,
		Params: map[string]float64{"connections": float64(r.connections), "pipeline": float64(r.pipeline)}}
}
