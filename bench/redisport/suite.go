// Package redisport measures the Redis port beside redis-server, with redis-benchmark as the client of both.
package redisport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

const baseline = "Redis"

const doc = `redis-benchmark asks each peer in turn, over loopback TCP. Clients and servers share the machine's cores.
The processor time is that of all servers of a peer, backups included. The latency is that of a whole pipeline.

- *busy key*: one key with a limit of 1 000 000 a second. Calls beyond the limit are refused, and count as calls.
- *100 000 keys*: random keys with a limit of 100 a minute.
- *script*: 100 000 keys, and a script with the commands of rate-limiter-flexible: SET NX, INCRBY and PTTL.

Redis has no CL.THROTTLE, so its rows show INCREX. The peers of Jatah are:

- *alone*: a node without a cluster.
- *one of three*: all calls go to one node of three. That node does not own the busy key.
- *at the owner*: one node of three gets only keys that it owns, as from a cluster client. A {tag} places the keys.
- *all three*: three clients, one for each node, share the connections. The p99 is the worst of the three.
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
	return report.Suite{Name: "redis", Doc: doc, Baseline: baseline, Run: run}
}

// row is one line of the results.
type row struct {
	name, peer            string
	target                target
	command               string // TAG stands for the target's tag
	connections, pipeline int
	rate                  float64 // calls a second in the last turn; it sizes the next turn
}

func rows(t *targets) (all []*row) {
	add := func(name, variant, command string, peers ...target) {
		for _, load := range [][2]int{{1, 1}, {1, 16}, {50, 1}, {50, 16}} {
			for _, peer := range peers {
				if load[0] == 1 && (len(peer.ports) > 1 || name == "script") {
					continue
				}
				all = append(all, &row{name: name, peer: peer.name + variant, target: peer, command: command,
					connections: load[0], pipeline: load[1]})
			}
		}
	}
	const throttle = ", CL.THROTTLE"
	busy := []target{t.alone, t.oneOfThree, t.allThree}
	many := []target{t.oneOfThree, t.owner, t.allOwners}
	add("busy key", "", "INCREX "+t.elsewhere+"i UBOUND 1000000 EX 1 ENX", slices.Insert(busy, 0, t.redis)...)
	add("busy key", throttle, "CL.THROTTLE "+t.elsewhere+"t 999999 1000000 1", busy...)
	add("100 000 keys", "", "INCREX TAGi:__rand_int__ UBOUND 100 EX 60 ENX", slices.Insert(many, 0, t.redis)...)
	add("100 000 keys", throttle, "CL.THROTTLE TAGt:__rand_int__ 99 100 60", many...)
	add("script", "", "EVALSHA "+t.sha+" 1 TAGs:__rand_int__ 1 60",
		t.redis, t.aloneOnOneCore, t.alone, t.oneOfThree, t.allOwnersOnOneCore, t.allOwners)
	return all
}

func run(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	var t targets
	defer func() { err = errors.Join(err, t.stop()) }()
	if err := t.startRedis(ctx, o.Dir); err != nil && o.Short {
		o.Log("left out: %v", err)
		return nil
	} else if err != nil {
		return err
	}
	if err := t.startNodes(ctx, o.Dir); err != nil {
		return err
	}
	all, turn := rows(&t), 650*time.Millisecond
	if o.Short {
		turn, o.Rounds = 20*time.Millisecond, 1
	}
	for round := range o.Rounds + 1 { // round 0 warms up, and finds the rates
		o.Log("round %d of %d", round, o.Rounds)
		for _, r := range all {
			calls := max(500*r.pipeline, int(cmp.Or(r.rate, 10_000*math.Sqrt(float64(r.pipeline)))*turn.Seconds()))
			m, err := measure(ctx, r, calls)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", r.name, r.peer, err)
			}
			if r.rate = m.rate; round > 0 {
				emit(r.sample("calls/s", m.rate))
				emit(r.sample("p99 µs", m.p99))
				emit(r.sample("server cpu µs/call", m.cpu))
			}
		}
	}
	return nil
}

func (r *row) sample(unit string, value float64) report.Sample {
	return report.Sample{Case: r.name, Peer: r.peer, Unit: unit, Values: []float64{value}, Note: r.target.note,
		Params: map[string]float64{"connections": float64(r.connections), "pipeline": float64(r.pipeline)}}
}
