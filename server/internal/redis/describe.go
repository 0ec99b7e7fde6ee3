package redis

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// The parts of a nested reply. Replies that must be fast use resp.Writer directly.
type (
	list   []any
	pairs  []any // key, value, key, value
	status string
)

func (c *conn) reply(value any) {
	var items []any
	switch v := value.(type) {
	case list:
		c.out.Array(len(v))
		items = v
	case pairs:
		c.out.Map(len(v) / 2)
		items = v
	case status:
		c.out.Status(string(v))
	case string:
		c.out.String(v)
	case int:
		c.out.Int(int64(v))
	case int64:
		c.out.Int(v)
	default:
		c.out.Null()
	}
	for _, item := range items {
		c.reply(item)
	}
}

// lines writes the pairs as INFO does.
func (p pairs) lines() string {
	var text strings.Builder
	for pair := range slices.Chunk(p, 2) {
		fmt.Fprintf(&text, "%v:%v\r\n", pair...)
	}
	return text.String()
}

// info describes a single Redis. The section Keyspace is missing, because only the owner knows the keys.
func (c *conn) info(args [][]byte) {
	stats := c.server.snapshot()
	asked := func(name string) bool {
		return slices.ContainsFunc(args[1:], func(arg []byte) bool { return is(arg, name) })
	}
	all := len(args) == 1 || asked("all") || asked("default") || asked("everything")
	var sections []string
	add := func(name string, fields ...any) {
		if all || asked(name) {
			sections = append(sections, "# "+name+"\r\n"+pairs(fields).lines())
		}
	}
	add("Server", "redis_version", redisVersion, "redis_mode", "standalone", "server_name", "jatah",
		"run_id", nodeID(c.server.node.Name()), "uptime_in_seconds", int64(time.Since(c.server.started).Seconds()))
	add("Clients", "connected_clients", stats.Connections)
	add("Memory", "maxmemory_policy", evictionPolicy)
	add("Persistence", "loading", 0)
	add("Stats", "total_connections_received", stats.Accepted, "total_commands_processed", stats.Commands,
		"total_error_replies", stats.Failed)
	add("Replication", "role", "master", "connected_slaves", 0)
	add("Cluster", "cluster_enabled", 0)
	c.out.Verbatim(strings.Join(sections, "\r\n"))
}

const evictionPolicy = "noeviction"

// settings has the settings of Redis that clients ask for, with the values that describe this port.
var settings = map[string]string{
	"appendonly":             "no",
	"cluster-enabled":        "no",
	"databases":              strconv.Itoa(keyspace.Databases),
	"maxmemory-policy":       evictionPolicy,
	"notify-keyspace-events": "",
	"save":                   "",
	"timeout":                "0",
}

var configCommands = subcommands{"get": {-3, (*conn).configGet}}

func (c *conn) configGet(args [][]byte) {
	var found pairs
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		for _, pattern := range args[2:] {
			if matches, _ := path.Match(strings.ToLower(view(pattern)), name); matches {
				found = append(found, name, settings[name])
				break
			}
		}
	}
	c.reply(found)
}

var commandCommands = subcommands{
	"count":   {2, func(c *conn, _ [][]byte) { c.reply(len(table)) }},
	"docs":    {-2, func(c *conn, _ [][]byte) { c.reply(pairs{}) }},
	"list":    {2, func(c *conn, _ [][]byte) { c.reply(eachCommand(func(cmd *spec) any { return cmd.name })) }},
	"info":    {-2, (*conn).commandInfo},
	"getkeys": {-3, (*conn).getKeys},
}

func (c *conn) command(args [][]byte) {
	if len(args) == 1 {
		c.commandInfo(args)
		return
	}
	commandCommands.run(c, args)
}

func eachCommand(describe func(*spec) any) (all list) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		all = append(all, describe(table[name]))
	}
	return all
}

func (c *conn) commandInfo(args [][]byte) {
	if len(args) <= 2 {
		c.reply(eachCommand(describe))
		return
	}
	c.out.Array(len(args[2:]))
	for _, name := range args[2:] {
		c.reply(describe(lookup(name)))
		c.flushIfLong()
		if c.closing {
			return
		}
	}
}

// describe tells a client where the keys of a command are. The last four lists are the categories, tips,
// key specifications and subcommands of Redis 7: clients expect them, but do not need their content.
func describe(cmd *spec) any {
	if cmd == nil {
		return nil
	}
	var marks list
	if cmd.flags&writes != 0 {
		marks = append(marks, status("write"))
	} else if cmd.keys != nil {
		marks = append(marks, status("readonly"))
	}
	if cmd.keys != nil && cmd.firstKey == 0 {
		marks = append(marks, status("movablekeys"))
	}
	return list{cmd.name, cmd.arity, marks, cmd.firstKey, cmd.lastKey, cmd.step, list{}, list{}, list{}, list{}}
}

func (c *conn) getKeys(args [][]byte) {
	cmd := lookup(args[2])
	if cmd == nil {
		c.fail("ERR Invalid command specified")
		return
	}
	switch keys, text := cmd.check(args[2:]); {
	case text != "":
		c.fail("ERR Invalid arguments specified for command")
	case len(keys) == 0:
		c.fail("ERR The command has no key arguments")
	default:
		c.out.Array(len(keys))
		for _, key := range keys {
			c.out.Bulk(key)
		}
	}
}

// nodeID has the 40 hexadecimal digits that clients expect. It stays the same when a node restarts.
func nodeID(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:20])
}
