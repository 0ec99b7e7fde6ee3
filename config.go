package jatah

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/ring"
)

// MinMemory is the smallest Config.MaxMemory, in bytes. Tables grow in blocks that are too large for less.
const MinMemory = 8 << 20

// Config configures a node. The zero value is one node without a network. For a cluster, set Bind, Join and Secret.
// [Start] copies the Config.
type Config struct {
	// Node is this node's name, unique in the cluster. Default: the host's name.
	Node string
	// Zone names the nodes that may fail together with this one: an availability zone, a rack or a host. It has at most
	// 64 bytes and no spaces. A key's backup is then in another zone than its owner, and the voters are spread over the
	// zones. So a cluster in three or more zones survives the loss of one. Default: the node is a zone of its own.
	Zone string

	// Limits are defined before the node joins, so it knows them when it takes over keys. Node.Lookup finds them. The
	// Parent of a limit must be in the list too. The order does not matter.
	Limits []Limit

	// Bind is the "host:port" for the traffic between nodes, TCP and UDP. Without Bind and Transport, the node runs
	// alone.
	Bind string
	// Advertise is the address at which other nodes reach this one. It must lead to this process only, because a
	// refused connection counts as proof that the node is dead. Default: Bind. If Bind is 0.0.0.0, the default is the
	// local address that reaches the seeds.
	Advertise string
	// Join lists the seeds: the nodes to contact first. An entry is "host:port" or "dns+srv://_service._proto.name". A
	// host name may have many addresses. The list may include this node.
	Join []string
	// Cluster is the name of the cluster. Nodes of other clusters are ignored. Default "jatah".
	Cluster string
	// Secrets encrypt the traffic between nodes. Each has 16, 24 or 32 random bytes. The node sends with the first and
	// accepts all: see Node.SetSecrets. A secret is required beyond loopback, unless Insecure is set.
	//
	// The first secret of a cluster also decides which node owns a key, so an attacker cannot aim keys at one node.
	Secrets [][]byte
	// Secret is the short form of Secrets with one entry. Set only one of the two fields.
	Secret []byte
	// Insecure allows traffic without a secret beyond loopback. Anybody who reaches Bind can then join the cluster.
	Insecure bool
	// Profile sets the timeouts of the failure detector: "local", "lan" or "wan". The default is "local" if Bind is a
	// loopback address, and "lan" otherwise.
	Profile string
	// PacketSize is the largest UDP payload, 1000 to 65000 bytes. Default 1400.
	PacketSize int

	// SyncInterval is how often a node reports its use of tokens to the owners. Default 100 ms. It must be the same on
	// all nodes.
	SyncInterval time.Duration
	// AskTimeout is how long a decision waits for an owner before the fallback decides. Default 50 ms.
	// With FallbackShare, it may then wait as long again for the key's backup.
	//
	// The timeout doubles if the backup must confirm, as with FallbackWait and permits. It grows to seven times the
	// longest round trip between members, and to 0.3 s during a large handoff. It restarts while the owner works
	// through a backlog and after a pause of this process, up to 20 timeouts in all. Reservations and requests with
	// an idempotency key have no fallback, and use a longer timeout that outlasts a failover: 1.5 s by default.
	//
	// [DecideBy] shortens the wait of one call.
	AskTimeout time.Duration
	// Settle bounds a new owner's wait for the former owner's keys. The wait ends when no key has arrived for this
	// long. Default 2 s.
	Settle time.Duration
	// Grace is how long nodes without a majority wait before they start a cluster of their own. Default 60 s.
	// With Never, they wait without end.
	Grace time.Duration
	// Expect is the number of nodes that the cluster is meant to have, if known. A new cluster needs more than
	// Expect/2 nodes, so the smaller side of a network partition never starts one.
	Expect int

	// MaxKeys bounds the keys that this node owns, over all limits. Full keys and backups do not count. The default is
	// 1<<20, or no bound if MaxMemory is set.
	MaxKeys int
	// MaxMemory bounds the memory for keys, in bytes: records, backups, credit, debts and permits. It must be at least
	// 8 MiB, or 0 for no bound. The whole process needs more memory than this. The Redis port, its scripts and the
	// limits of [Node.Resolve] each get a share: see docs/how-to/bound-memory.md.
	MaxMemory int64
	// Overflow says what happens to a new key when MaxKeys or MaxMemory leaves no room. A key in use is never dropped
	// for a new one. Set the same value on all nodes:
	//
	//   - "deny", the default: the request fails with ErrOverflow.
	//   - "allow": the request passes with SourceAllow, and is not counted.
	//
	// A Concurrency limit always denies.
	Overflow string

	// StateDir is the directory in which the node saves its keys and the published limits. They then survive a stop of
	// the whole cluster. Set it on every node if you have quotas of hours or more. The node creates the directory, and
	// names the files after Node. A node with a new name takes over the files that no running node uses.
	// Default: nothing is saved.
	StateDir string
	// StateInterval is how often the node saves its keys. If all nodes crash at once, they forget the use since the
	// last save. Default 5 s, at least 100 ms.
	StateInterval time.Duration

	// HTTP and Redis are the addresses of this node's HTTP API and Redis port, in at most 200 bytes together. The node
	// only tells them to the other members. It does not listen there.
	HTTP, Redis string
	// RedisCluster spreads the keys of the Redis port over all nodes, by the slots of Redis Cluster. By default one node
	// owns them all and another is their backup, so any keys may stand together. It must be the same on all nodes.
	RedisCluster bool
	// Version is the version of this program as the other members see it, in at most 64 bytes.
	Version string

	// Logger gets log lines. Default: slog.Default().
	Logger *slog.Logger
	// Transport replaces the sockets. Package cluster/simnet has a network in memory for tests.
	Transport memberlist.Transport
	// Resolver looks up the names in Join. Default net.DefaultResolver.
	Resolver cluster.Resolver
}

// alone says that the configuration is for one node without a network.
func (c Config) alone() bool { return c.Bind == "" && c.Transport == nil }

// withDefaults returns a checked copy. The packages that use the other fields know their defaults.
func (c Config) withDefaults() (Config, error) {
	if c.Node == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("%w: Node is empty and the host has no name: %w", ErrConfig, err)
		}
		c.Node = host
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.Overflow = cmp.Or(c.Overflow, "deny")
	return c, c.validate()
}

// validate checks the fields that package cluster does not check.
func (c Config) validate() error {
	if c.alone() && len(c.Join) > 0 {
		return fmt.Errorf("%w: Join is set but Bind is not; set Bind to the address for the cluster's traffic, "+
			"such as 127.0.0.1:7946", ErrConfig)
	}
	if err := cmp.Or(
		checkDuration("SyncInterval", c.SyncInterval, 10*time.Millisecond),
		checkDuration("AskTimeout", c.AskTimeout, time.Millisecond),
		checkDuration("Settle", c.Settle, 100*time.Millisecond),
		checkDuration("Grace", c.Grace, time.Second),
		checkDuration("StateInterval", c.StateInterval, 100*time.Millisecond),
	); err != nil {
		return err
	}
	if len(c.Secret) > 0 && len(c.Secrets) > 0 {
		return fmt.Errorf("%w: Secret and Secrets are both set; put Secret first in Secrets, and leave Secret empty",
			ErrConfig)
	}
	if err := checkZone(c.Zone); err != nil {
		return err
	}
	if c.Expect < 0 || c.MaxKeys < 0 {
		return fmt.Errorf("%w: Expect and MaxKeys must not be negative", ErrConfig)
	}
	if c.MaxMemory != 0 && c.MaxMemory < MinMemory {
		return fmt.Errorf("%w: MaxMemory is %d bytes; it must be at least %d (8 MiB), or 0 for no bound",
			ErrConfig, c.MaxMemory, MinMemory)
	}
	if _, err := hybrid.ParseOverflow(c.Overflow); err != nil {
		return fmt.Errorf("%w: Overflow %q does not exist; use deny or allow", ErrConfig, c.Overflow)
	}
	return nil
}

// maxZone is the longest Config.Zone, in bytes. A label of Kubernetes has at most 63.
const maxZone = 64

func checkZone(zone string) error {
	invisible := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
	printable := utf8.ValidString(zone) && !strings.ContainsFunc(zone, invisible)
	if len(zone) > maxZone || !printable {
		return fmt.Errorf("%w: Zone is %.40q; write at most %d bytes without spaces, such as eu-west-1a",
			ErrConfig, zone, maxZone)
	}
	return nil
}

func checkDuration(field string, value, least time.Duration) error {
	if value != 0 && value < least {
		return fmt.Errorf("%w: %s is %v; it must be at least %v, or 0 for the default", ErrConfig, field, value, least)
	}
	return nil
}

func (c Config) cluster() cluster.Config {
	return cluster.Config{
		Name: c.Node, ClusterName: c.Cluster,
		Bind: c.Bind, Advertise: c.Advertise, Join: c.Join,
		Secrets: c.secrets(), SecretSeed: true, Insecure: c.Insecure,
		Profile: c.Profile, PacketSize: c.PacketSize,
		HTTP: c.HTTP, Redis: c.Redis, Version: c.Version, RedisCluster: c.RedisCluster,
		SyncInterval: c.SyncInterval, Settle: c.Settle, Grace: c.Grace,
		Resolver: c.Resolver, Transport: c.Transport, Logger: c.Logger,
	}
}

// secrets returns Secret or Secrets as a list.
func (c Config) secrets() [][]byte {
	if len(c.Secret) > 0 {
		return [][]byte{c.Secret}
	}
	return c.Secrets
}

func (c Config) hybrid(net hybrid.Network, r ring.Config, maxMessage int) hybrid.Config {
	overflow, _ := hybrid.ParseOverflow(c.Overflow) // validate has checked it
	return hybrid.Config{
		Node: c.Node, Zone: c.Zone, Network: net, Ring: r, SpreadValues: c.RedisCluster, MaxMessage: maxMessage,
		Tick: c.SyncInterval, ForwardTimeout: c.AskTimeout,
		HandoffTimeout: c.Settle, Grace: engineGrace(c.Grace), Expect: c.Expect,
		MaxKeys: c.MaxKeys, MaxMemory: c.MaxMemory, Overflow: overflow,
		Saves: c.StateDir != "", Logger: c.Logger,
	}
}

// engineGrace turns Never into the engine's value for "no end".
func engineGrace(d time.Duration) time.Duration {
	if d == Never {
		return -1
	}
	return d
}

// slack returns the most by which a denial may overstate the wait. A node alone is exact. In a cluster, a node repeats
// a denial for up to one sync interval, and the denial may already be that old.
func (c Config) slack() time.Duration {
	if c.alone() {
		return 0
	}
	return 2 * cmp.Or(c.SyncInterval, defaultSync)
}

// defaultSync is the default of Config.SyncInterval.
const defaultSync = 100 * time.Millisecond
