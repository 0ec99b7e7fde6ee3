// Package redisport measures the Redis port beside redis-server, with redis-benchmark as the client of both.
package redisport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bench/compare/report"
)

const baseline = "Redis"

const doc = `redis-benchmark calls each peer in turn, over loopback TCP. Clients and servers share the machine's cores.
The processor time is that of all servers of a peer, backups included. The latency is that of a whole pipeline.

Each call uses one of 100 000 keys, with a limit of 100 a minute. The script has the commands of rate-limiter-flexible:
SET NX, INCRBY and PTTL. Redis has no CL.THROTTLE. Jatah has three nodes:

- *the owner*: all calls go to the node that owns the keys.
- *another node*: all calls go to another node, which forwards them.`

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
	return report.Suite{Name: "redis", Doc: doc, Run: run, Summary: report.Summary{
		Conditions: "Calls per second from redis-benchmark, with 50 connections and 100,000 keys. Jatah has three nodes.",
		Columns: []report.Column{
			{Label: "`INCREX`", Case: "INCREX connections=50 pipeline=1", Unit: "calls/s"},
			{Label: "in pipelines of 16", Case: "INCREX connections=50 pipeline=16", Unit: "calls/s"},
			{Label: "a Lua script", Case: "script connections=50 pipeline=1", Unit: "calls/s"},
		},
	}}
}

// row is one line of the results.
type row struct {
	name                  string
	target                target
	command               string
	connections, pipeline int
	rate                  float64 // calls a second in the last turn; it sizes the next turn
}

func rows(t *targets) (all []*row) {
	add := func(name, command string, connections, pipeline int, peers ...target) {
		name = fmt.Sprintf("%s connections=%d pipeline=%d", name, connections, pipeline)
		for _, peer := range peers {
			all = append(all, &row{name: name, target: peer, command: command, connections: connections, pipeline: pipeline})
		}
	}
	const increx = "INCREX i:__rand_int__ UBOUND 100 EX 60 ENX"
	add("INCREX", increx, 1, 1, t.redis, t.owner, t.other)
	add("INCREX", increx, 50, 1, t.redis, t.owner, t.other)
	add("INCREX", increx, 50, 16, t.redis, t.owner, t.other)
	add("script", "EVALSHA "+t.sha+" 1 s:__rand_int__ 1 60", 50, 1, t.redis, t.owner, t.other)
	add("CL.THROTTLE", "CL.THROTTLE t:__rand_int__ 99 100 60", 50, 1, t.owner, t.other)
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
				return fmt.Errorf("%s, %s: %w", r.name, r.target.name, err)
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
	return max(1000*r.pipeline, int(r.rate*turn.Seconds()))
}

func (r *row) sample(unit string, value float64) report.Sample {
	return report.Sample{Case: r.name, Peer: r.target.name, Unit: unit, Value: value, Note: r.target.note}
}
