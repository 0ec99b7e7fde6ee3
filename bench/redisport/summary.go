package redisport

import "github.com/jatah-io/jatah/bench/report"

var summary = report.Summary{
	Title: "Three nodes beside Redis: the Redis port",
	Conditions: "Calls a second from redis-benchmark, with 50 connections and no pipeline.\n" +
		"Jatah gets all calls at *one of three* nodes, or at the owners from a *cluster client*.",
	Ours: []string{"one of three", "cluster client"}, Others: []string{baseline, "Redis Cluster"},
	Columns: []report.Column{
		throughput("INCREX, a hot key", "hot key"),
		throughput("INCREX, 100 000 keys", "100 000 keys"),
		throughput("a Lua script", "script"),
	},
}

func throughput(label, name string) report.Column {
	return report.Column{Label: label, Case: name + " connections=50 pipeline=1", Unit: "calls/s", MoreIsBetter: true}
}
