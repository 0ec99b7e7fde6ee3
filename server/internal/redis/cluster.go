package redis

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/ring"
)

var clusterCommands = subcommands{
	"slots":   {2, (*conn).clusterSlots},
	"shards":  {2, (*conn).clusterShards},
	"nodes":   {2, (*conn).clusterNodes},
	"info":    {2, (*conn).clusterInfo},
	"myid":    {2, func(c *conn, _ [][]byte) { c.reply(nodeID(c.server.node.Name())) }},
	"keyslot": {3, func(c *conn, args [][]byte) { c.reply(ring.Slot(view(args[2]))) }},
}

// ifSpread wraps a command of Redis Cluster. A single Redis rejects it, and clients choose their mode by that error.
func ifSpread(run func(*conn, [][]byte)) func(*conn, [][]byte) {
	return func(c *conn, args [][]byte) {
		if !c.server.spread {
			c.fail("ERR This instance has cluster support disabled")
			return
		}
		run(c, args)
	}
}

// shard is a node as a cluster client sees it: a master without replicas.
type shard struct {
	name, host string
	port       int
	ranges     []slotRange
}

type slotRange struct {
	first, last int
	shard       *shard
}

// nodeID has the 40 hexadecimal digits that clients expect. It stays the same when a node restarts.
func nodeID(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:20])
}

// shards tells this client where to send each slot. Every node serves every key, so this node substitutes for an owner
// that the client cannot reach. All slots are always covered. The first shard is this node.
func (c *conn) shards() (all []*shard, ranges []slotRange) {
	node := c.server.node
	all = reachable(node.Name(), c.socket.LocalAddr().String(), node.Inspect().Info().Members)
	owners := ownersOfSlots(all, c.server.values.Owners())
	first := 0
	for slot, owner := range owners {
		endsRange := slot+1 == len(owners) || owners[slot+1] != owner
		if endsRange {
			r := slotRange{first, slot, all[owner]}
			ranges = append(ranges, r)
			r.shard.ranges = append(r.shard.ranges, r)
			first = slot + 1
		}
	}
	return all, ranges
}

// ownersOfSlots returns an index of shards for each slot. The first shard substitutes for an owner that is no shard.
func ownersOfSlots(shards []*shard, ownersOfPartitions []string) []uint16 {
	owners := make([]uint16, ring.Slots)
	if len(ownersOfPartitions) == 0 {
		return owners
	}
	indexes := make([]uint16, len(ownersOfPartitions))
	for partition, name := range ownersOfPartitions {
		i := slices.IndexFunc(shards, func(s *shard) bool { return s.name == name })
		indexes[partition] = uint16(max(0, i))
	}
	for slot := range owners {
		owners[slot] = indexes[ring.SlotPartition(slot, len(indexes))]
	}
	return owners
}

// reachable lists the members whose ports a client can reach. The client has reached the node self at dialed.
func reachable(self, dialed string, members []inspect.MemberInfo) []*shard {
	dialedHost, dialedPort := splitAddress(dialed)
	all := []*shard{{name: self, host: dialedHost, port: dialedPort}}
	var own inspect.MemberInfo
	if i := slices.IndexFunc(members, func(m inspect.MemberInfo) bool { return m.Self }); i >= 0 {
		own = members[i]
	}
	ownMachine, _ := splitAddress(own.Addr)
	ownHost, _ := splitAddress(own.Redis)
	// This node advertises a loopback address, but the client has come in elsewhere. So its ports are forwarded.
	portsForwarded := isLoopback(ownHost) && !isLoopback(dialedHost)

	for _, m := range members {
		host, port := portOf(&m, dialedHost)
		if port == 0 {
			continue
		}
		if m.Self {
			all[0].host, all[0].port = host, port
			continue
		}
		machine, _ := splitAddress(m.Addr)
		onThisMachine := machine == ownMachine || isLoopback(machine)
		onClientsMachine := onThisMachine && isLoopback(dialedHost)
		canBeDialed := !isLoopback(host) || portsForwarded || onClientsMachine
		serves := m.State == inspect.Alive && !m.Leaving && !m.Stateless
		if serves && canBeDialed {
			all = append(all, &shard{name: m.Name, host: host, port: port})
		}
	}
	return all
}

// portOf returns where the Redis port of a member is. port is 0 if the member has none.
func portOf(m *inspect.MemberInfo, dialedHost string) (host string, port int) {
	host, port = splitAddress(m.Redis)
	listensEverywhere := host == "" || net.ParseIP(host).IsUnspecified()
	if !listensEverywhere {
		return host, port
	}
	machine, _ := splitAddress(m.Addr)
	if machine == "" || isLoopback(machine) {
		return dialedHost, port
	}
	return machine, port
}

// splitAddress returns zero values for a text that is no address.
func splitAddress(address string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(digits)
	return host, port
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

func (c *conn) clusterSlots([][]byte) {
	_, ranges := c.shards()
	c.out.Array(len(ranges))
	for _, r := range ranges {
		c.reply(list{r.first, r.last, list{r.shard.host, r.shard.port, nodeID(r.shard.name), pairs{}}})
	}
}

func (c *conn) clusterShards([][]byte) {
	all, _ := c.shards()
	c.out.Array(len(all))
	for _, s := range all {
		var slots list
		for _, r := range s.ranges {
			slots = append(slots, r.first, r.last)
		}
		node := pairs{
			"id", nodeID(s.name), "port", s.port, "ip", s.host, "endpoint", s.host,
			"role", "master", "replication-offset", 0, "health", "online",
		}
		if c.server.cfg.TLS != nil {
			node = append(node, "tls-port", s.port)
		}
		c.reply(pairs{"slots", slots, "nodes", list{node}})
	}
}

func (c *conn) clusterNodes([][]byte) {
	all, _ := c.shards()
	var text strings.Builder
	role := "myself,master"
	for _, s := range all {
		fmt.Fprintf(&text, "%s %s:%d@0 %s - 0 0 0 connected", nodeID(s.name), s.host, s.port, role)
		for _, r := range s.ranges {
			fmt.Fprintf(&text, " %d-%d", r.first, r.last)
		}
		text.WriteByte('\n')
		role = "master"
	}
	c.out.Verbatim(text.String())
}

func (c *conn) clusterInfo([][]byte) {
	all, _ := c.shards()
	info := c.server.node.Inspect().Info()
	state := "fail"
	if nodeerr.Decides(c.server.node.Ready()) {
		state = "ok"
	}
	c.out.Verbatim(pairs{
		"cluster_state", state, "cluster_slots_assigned", ring.Slots, "cluster_slots_ok", ring.Slots,
		"cluster_slots_pfail", 0, "cluster_slots_fail", 0, "cluster_known_nodes", len(all), "cluster_size", len(all),
		"cluster_current_epoch", info.Epoch, "cluster_my_epoch", info.Epoch,
	}.lines())
}
