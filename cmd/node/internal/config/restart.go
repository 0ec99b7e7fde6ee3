package config

import (
	"cmp"
	"slices"
)

// NeedRestart returns the changed fields that a running node cannot apply.
func NeedRestart(started, next Config) (fields []string) {
	a, b := started.Node, next.Node
	for _, f := range []struct {
		path string
		same bool
	}{
		{"http", started.HTTP == next.HTTP},
		{redisPath, started.Redis.Address == next.Redis.Address},
		{redisModePath, started.Redis.Strict == next.Redis.Strict},
		{redisAdvertisePath, started.Redis.Advertise == next.Redis.Advertise},
		{"node", a.Node == b.Node},
		{"state_dir", a.StateDir == b.StateDir},
		{"max_connections", started.MaxConnections == next.MaxConnections},
		{"max_connections_per_address", started.MaxConnectionsPerAddress == next.MaxConnectionsPerAddress},
		{tlsPath, (started.TLS == nil) == (next.TLS == nil)}, // only turning TLS on or off needs a restart
		{"log_refusals", started.LogRefusals == next.LogRefusals},
		{"max_keys", a.MaxKeys == b.MaxKeys},
		{"max_memory", a.MaxMemory == b.MaxMemory},
		{"overflow", cmp.Or(a.Overflow, "deny") == cmp.Or(b.Overflow, "deny")},
		{"cluster.name", a.Cluster == b.Cluster},
		{"cluster.bind", a.Bind == b.Bind},
		{"cluster.advertise", a.Advertise == b.Advertise},
		{"cluster.join", slices.Equal(a.Join, b.Join)},
		{secretPath, (len(a.Secrets) == 0) == (len(b.Secrets) == 0)}, // new secrets need no restart
		{"cluster.insecure", a.Insecure == b.Insecure},
		{"cluster.sync_interval", a.SyncInterval == b.SyncInterval},
		{"cluster.ask_timeout", a.AskTimeout == b.AskTimeout},
		{"cluster.expect", a.Expect == b.Expect},
		{"cluster.grace", a.Grace == b.Grace},
	} {
		if !f.same {
			fields = append(fields, f.path)
		}
	}
	return fields
}
