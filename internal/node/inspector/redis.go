package inspector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SetRedisStats sets the source of Stats.Redis, and is called by redis.New. stats must be safe for concurrent use.
func (n *Inspector) SetRedisStats(stats func() RedisStats) { n.redis.Store(&stats) }

func (n *Inspector) redisStats() RedisStats {
	if stats := n.redis.Load(); stats != nil {
		return (*stats)()
	}
	return RedisStats{}
}

// redisAdvice says what to do about an error code. NOSCRIPT has no advice: clients expect it, and send the script.
var redisAdvice = map[string]string{
	"OOM":         "Raise max_memory, or give the keys shorter expiries.",
	"NOAUTH":      "Put a token with the role take into the client's URL, as the password.",
	"WRONGPASS":   "Give the client a token with the role take and without limits.",
	"TRYAGAIN":    "This is expected during a failover. If the number keeps growing, check the members.",
	"CLUSTERDOWN": "This is expected when a node crashes. If the number keeps growing, check the members.",
}

// checkRedis describes each Redis port, and looks for members that cannot serve its keys.
func (w *review) checkRedis() {
	ports := map[string]string{}
	for _, m := range w.info.Members {
		if m.Redis != "" {
			ports[m.Name] = m.Redis
		}
	}
	for _, name := range w.names() {
		switch s := &w.reports[name].Redis; {
		case len(ports) > 0 && !s.Serving && !w.reports[name].Stateless:
			w.problem("redis", []string{name}, name+" may own the keys of the Redis port, but runs no Redis commands.",
				"Update the node. If it is embedded in an application, make it stateless.")
		case ports[name] != "":
			w.describePort(name, ports[name], s)
		}
	}
	w.checkUnsupported()
}

// checkUnsupported adds up the commands that the ports lack. Each gets a finding, the most frequent first.
func (w *review) checkUnsupported() {
	counts := map[string]uint64{}
	nodes := map[string][]string{}
	for _, node := range w.names() {
		for name, count := range w.reports[node].Redis.Unsupported {
			counts[name] += count
			nodes[name] = append(nodes[name], node)
		}
	}
	names := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(counts[b], counts[a]) })
	for _, name := range names {
		text := fmt.Sprintf("The Redis port does not support %.64q. Failed calls: %d.", name, counts[name])
		if name == "SCRIPT_BOUNDS" {
			text = fmt.Sprintf("The Redis port stopped scripts that exceeded its bounds. Failed calls: %d.", counts[name])
		}
		w.problem("redis", nodes[name], text, adviceOnUnsupported(name))
	}
}

func adviceOnUnsupported(name string) string {
	command, _, _ := strings.Cut(name, " ")
	switch command {
	case "SCRIPT_BOUNDS":
		return "If the limiter stores an entry for each unit of cost, use smaller costs or a fixed window."
	case "SENTINEL":
		return "Remove the client's Sentinel settings, and give it the address of the port."
	}
	return "Find the client: a limiter that hides the error may limit nobody. Keep caches and queues in another store."
}

func (w *review) describePort(name, address string, s *RedisStats) {
	note := func(advice, format string, args ...any) {
		w.note("redis", []string{name}, "The Redis port of "+name+" "+fmt.Sprintf(format, args...), advice)
	}
	note("The metrics jatah_redis_* show these numbers over time.",
		"is at %s. Connections: %d. Commands since the start: %d. Errors: %d.",
		address, s.Connections, s.Commands, s.Failed)
	for _, code := range slices.Sorted(maps.Keys(redisAdvice)) {
		if n := s.Errors[code]; n > 0 {
			note(redisAdvice[code], "has answered %d of its commands with %s.", n, code)
		}
	}
}
