package inspect

import (
	"fmt"
	"maps"
	"slices"
)

// RedisStats are the counters of a node's Redis port. ClusterStats has only Connections, Commands and Failed.
type RedisStats struct {
	Serving     bool              // the node runs Redis commands for the keys that it owns, even if its port is off
	Connections uint64            // gauge
	Keys        int               // gauge: the values that this node owns
	Accepted    uint64            // connections
	Commands    uint64            // read from this node's clients
	Failed      uint64            // error replies
	Errors      map[string]uint64 // error replies by their code, such as "ERR"
	Unknown     string            // the name of the last command that the port did not know
}

// SetRedisStats names the source of Stats.Redis. redisapi.New calls it. stats must be safe for concurrent use.
func (n *Node) SetRedisStats(stats func() RedisStats) { n.redis.Store(&stats) }

func (n *Node) redisStats() RedisStats {
	if stats := n.redis.Load(); stats != nil {
		return (*stats)()
	}
	return RedisStats{}
}

// redisAdvice says what to do about an error code. NOSCRIPT has no advice: clients expect it, and send the script.
var redisAdvice = map[string]string{
	"CROSSSLOT":   "Give the keys of one transaction or script the same {tag}.",
	"OOM":         "Raise max_memory or max_keys, or give the keys shorter expiries.",
	"NOAUTH":      "Put a token with the role take into the client's URL, as the password.",
	"WRONGPASS":   "Give the client a token with the role take and without limits.",
	"TRYAGAIN":    "This is expected during a fail-over. If the number keeps growing, check the members.",
	"CLUSTERDOWN": "This is expected when a node crashes. If the number keeps growing, check the members.",
}

// checkRedis describes each Redis port, and looks for members that cannot serve their share of its keys.
func (w *review) checkRedis() {
	ports := map[string]string{}
	for _, m := range w.info.Members {
		if m.Redis != "" {
			ports[m.Name] = m.Redis
		}
	}
	for _, name := range w.names() {
		switch s := &w.reports[name].Redis; {
		case len(ports) > 0 && !s.Serving:
			w.problem("redis", []string{name}, name+" owns keys of the Redis port, but runs no Redis commands.",
				"Update the node. If it is embedded in a program, call redisapi.New there.")
		case ports[name] != "":
			w.describePort(name, ports[name], s)
		}
	}
}

func (w *review) describePort(name, address string, s *RedisStats) {
	note := func(advice, format string, args ...any) {
		w.note("redis", []string{name}, "The Redis port of "+name+" "+fmt.Sprintf(format, args...), advice)
	}
	note("The metrics jatah_redis_* show these numbers over time.",
		"is at %s. Connections: %d. Commands since the start: %d. Errors: %d.",
		address, s.Connections, s.Commands, s.Failed)
	if s.Unknown != "" {
		note("The port is only for rate limiters. Keep caches, queues and sessions in another store.",
			"was sent the unknown command %q.", s.Unknown)
	}
	for _, code := range slices.Sorted(maps.Keys(redisAdvice)) {
		if n := s.Errors[code]; n > 0 {
			note(redisAdvice[code], "has answered %d of its commands with %s.", n, code)
		}
	}
}
