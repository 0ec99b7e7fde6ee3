// Package membership tells the rest of the engine who owns a partition, and whether that owner answers.
//
// It runs package lease (lease.go), places the partitions under each new member table (placement.go), gives the store
// its roles (table.go), and exchanges heartbeats with the other nodes (heartbeat.go).
// peer.go has what they show of each node.
// All times are nanoseconds of this node's clock.
//
// A peer is any process that gossip or the table names. A member is a peer in the table. Only members own partitions.
package membership

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/roundtrip"
	"github.com/jatah-io/jatah/ring"
)

// View is what gossip knows: which processes there are. The member table says which of them own keys.
type Gossip struct {
	Alive          map[string]uint64 // for each name the number of its process, not 0; includes this node
	Lost           []Lost
	Reached        bool          // most seeds have answered or refused, so this node may found a cluster
	HandoffTimeout time.Duration // the longest Config.Settle of all nodes; 0: that of this node
	Grace          time.Duration // likewise for Config.Grace
}

// Lost is a node that gossip no longer sees alive.
type Lost struct {
	Name string
	Left bool // in good order
}

// Network carries an engine's messages to other members. Package cluster is the real one.
type Network interface {
	// Send is one way, and may lose, double, delay and reorder. It does not block, and does not keep msg.
	Send(to string, msg []byte) error
	// SendUrgent is Send for leases: the message must not wait behind others. It may have any size, and may be kept.
	SendUrgent(to string, msg []byte) error
	// Request is repeated until it is answered, and carried out at most once. It does not block, and does not keep msg.
	// Unless Request returns an error, done runs once, later.
	Request(to string, msg []byte, done func(reply []byte, err error)) error
	// Dead looks for proof that a process has ended. Silence is no proof. It may block.
	Dead(name string, process uint64) bool
}

// Config is what Members needs. See hybrid.Config for the settings.
type Config struct {
	Node, Zone                  string
	Process                     uint64 // of a node alone
	Network                     Network
	Ring                        ring.Config
	Partitions                  int // those of the ring, and those behind them: see placement
	Tick, HandoffTimeout, Grace time.Duration
	Expect                      int
	Log                         *slog.Logger
	Now                         func() int64
	Spawn                       func(func())    // runs what may block
	Wake                        func()          // asks for Poll
	Recovered                   func(cause any) // see lease.Config

	// OnTable is told of a new table and its members, before this node decides anything under it.
	// It must not call the methods of Members that lock.
	OnView func(now int64, c *replica.Change, members []replica.Member)
}

// afterCrash is for how long the moves of partitions count as a result of a crash, in ns. See Members.Busy.
const afterCrash = int64(5 * time.Second)

// Members is one node's part in the cluster. It is safe for concurrent use.
type Members struct {
	Store    *replica.Store // set it before the first call
	Self     *Peer
	Lapses   atomic.Uint64      // of the lease
	MovingAt atomic.Int64       // when some member last had records to hand over
	Farthest roundtrip.Farthest // see FindFarthest

	cfg      Config
	routes   atomic.Pointer[Routes]
	leaseEnd atomic.Int64 // when the last lease ends or ended
	ready    chan struct{}
	nextIdle int // the place in Routes.others of the last heartbeat in turn. Only Tick uses it.

	bulkAt  atomic.Int64 // when a heartbeat last said that its sender moves large partitions
	crashAt atomic.Int64 // when a table last dropped a member that had not left in order; 0: never

	soleOwner atomic.Bool // see Last. Unlike the routes, it is set before the store has the table.

	mu          sync.Mutex
	member      *lease.Member // nil before the first view and after Close
	closed      bool
	suspects    []lease.Peer // to be probed when the lock is released
	gossip      Gossip
	status      lease.Status
	dead        []uint64 // processes that are proven dead, and that gossip still shows
	progress    replica.Progress
	lapsed      bool // Lapses has counted the end of the last lease
	lapseLogged bool // the log has reported that end
}

// Routes is what requests need to know of the cluster. It never changes, so they read it without a lock.
type Routes struct {
	Owners []*Peer  // by partition; nil before the first table
	Names  []string // the members of the table, and this node
	Since  int64    // when the table came

	placement *placement // nil before the first table

	process uint64
	grace   time.Duration
	peers   map[string]*Peer // the members, and the living nodes that may become members
	alive   map[uint64]*Peer // the same by process
	others  []*Peer          // the other nodes by name, beginning after this one, so that turns differ by node
	gone    map[uint64]gone  // by process: the peers of the last minute that were dropped; see Members.SentAt
}

// Backup returns the backup of a partition, or nil. It may take a lock, so it is not for ordinary decisions.
func (r *Routes) Backup(partition int) *Peer {
	if r.placement == nil {
		return nil
	}
	return r.peers[r.placement.backup(partition)]
}

// New returns the part of a node that has met nobody yet. Without a network, the node owns all partitions.
func New(cfg Config) *Members {
	m := &Members{cfg: cfg, Self: &Peer{Name: cfg.Node}, ready: make(chan struct{})}
	r := &Routes{Owners: make([]*Peer, cfg.Partitions), Names: []string{cfg.Node}, process: cfg.Process,
		grace: cfg.Grace, peers: map[string]*Peer{cfg.Node: m.Self}, alive: map[uint64]*Peer{cfg.Process: m.Self}}
	if cfg.Network == nil {
		r.Owners = slices.Repeat([]*Peer{m.Self}, len(r.Owners))
		close(m.ready)
	}
	m.routes.Store(r)
	return m
}

// Routes returns the present routes.
func (m *Members) Routes() *Routes { return m.routes.Load() }

// Peer returns the node of a name, or nil.
func (m *Members) Peer(name string) *Peer { return m.Routes().peers[name] }

// Running returns the node on which a process runs, or nil.
func (m *Members) Running(process uint64) *Peer { return m.Routes().alive[process] }

// Alive says whether a process may still run.
func (m *Members) Alive(process uint64) bool { return m.Running(process) != nil }

// HasNonMembers says that gossip sees nodes alive that are not in the member table.
func (m *Members) HasNonMembers() bool {
	r := m.Routes()
	return len(r.peers) > len(r.Names)
}

// Answers says that a node is not silent. It may lack a lease. p may be nil.
func (m *Members) Responsive(p *Peer, now int64) bool { return p != nil && !m.unresponsive(p, now) }

// HearsOthers says that some other node has answered lately.
func (m *Members) InContact(now int64) bool {
	for _, p := range m.Routes().peers {
		if p != m.Self && now-p.lastContact.Load() < m.HeartbeatTimeout() {
			return true
		}
	}
	return false
}

// Last says that all other members leave, and that no node is about to join.
func (m *Members) Last() bool {
	r := m.Routes()
	for _, p := range r.peers {
		if !p.admitted.Load() {
			return false
		}
	}
	return m.soleOwner.Load()
}

// Process is the number of this process.
func (m *Members) Process() uint64 { return m.Routes().process }

// Grace is how long nodes without a majority wait to found a cluster. Negative means for ever.
func (m *Members) Grace() time.Duration { return m.Routes().grace }

// Ready is closed when the node is in the member table, has a lease and has got its keys.
func (m *Members) Ready() <-chan struct{} { return m.ready }

// Started says that Ready is closed.
func (m *Members) Started() bool {
	select {
	case <-m.ready:
		return true
	default:
		return false
	}
}

// Busy says that members are moving large partitions after an orderly change, and may answer late.
// It is false for a while after a crash, because a host that stalls must not make requests wait.
func (m *Members) Busy(now int64) bool {
	if at := m.crashAt.Load(); at != 0 && now < at+afterCrash {
		return false
	}
	othersMove := now < m.bulkAt.Load()+m.HeartbeatTimeout()
	return m.Started() && (othersMove || m.Store.MovesBulk(now))
}

// WithoutLease returns for how long this node has had no lease. It is 0 before the node is ready.
func (m *Members) WithoutLease(now int64) int64 {
	if !m.Started() {
		return 0
	}
	return max(0, now-m.leaseEnd.Load())
}
