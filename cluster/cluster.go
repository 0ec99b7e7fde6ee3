package cluster

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/datagram"
	"github.com/jatah-io/jatah/cluster/internal/transport"
	"github.com/jatah-io/jatah/ring"
)

// Events are the callbacks of a cluster. Each may be nil. The first calls come just before Start returns. A message may
// arrive before the View callback has shown its sender, but Cluster.View already shows the sender then. Callbacks must
// not call Close or Leave.
type Events struct {
	// Ring is the first callback. Start calls it once, when the hash seed is decided and before this node is a member.
	// It gets Config.Ring with that seed. If it returns an error, Start fails with that error.
	Ring func(ring.Config) error
	// Joining is called once, by Start, when the name was found free and before any member counts this node.
	// It gets the cluster, so that the callbacks below can send before Start returns. Start may still fail.
	Joining func(*Cluster)
	// View gets each new view, in order, from one goroutine. It should be quick: later views wait.
	// Start waits for the first call, and only then tells the members of this node.
	View func(*View)
	// Packet receives the messages of Send. It runs on the goroutine that reads the socket, so it must not block for
	// long. It may call Send. msg is only valid during the call. Streams run it concurrently.
	Packet func(from string, msg []byte)
	// Urgent gets what SendUrgent sent, also while Packet runs. It holds up all packets, so it must not block or
	// wait for a lock that Packet needs. msg is only valid during the call. Streams run it concurrently.
	Urgent func(from string, msg []byte)
	// Request gets what Request sent, once. It runs where Packet does, and msg is only valid during the call.
	// It calls reply once, at once or later from any goroutine. reply does not keep its argument.
	// The sender need not be in the view: it may be about to join, or have just left.
	Request func(from string, msg []byte, reply func([]byte))
	// Call answers a Call, on its own goroutine. At most maxHandlers run at once, and further requests must be sent
	// again. ctx ends when the cluster is closed. The caller gets only the text of an error.
	Call func(ctx context.Context, from string, req []byte) ([]byte, error)
	// Down is called once if the node stops by itself. Either another process now holds its name (ErrNameTaken), or it
	// has met an older cluster with another hash seed (*HashSeedError). The node is already closing then.
	Down func(error)
}

// maxHandlers is about how many handlers of calls and control messages run at once.
const maxHandlers = 1024

// Cluster is one node's part in a cluster. Make it with Start. Safe for concurrent use.
type Cluster struct {
	cfg         Config
	events      Events
	log         *slog.Logger
	ml          gossiper
	transport   *transport.Transport
	codec       *datagram.Codec
	keyring     *memberlist.Keyring            // memberlist's; nil without secrets
	wire        string                         // this process's name in memberlist
	addr        atomic.Pointer[netip.AddrPort] // the announced address
	bind        netip.Addr                     // not valid with Config.Transport
	lookups     []*lookup                      // one for each entry of Config.Join
	space       int                            // bytes of frames in a packet, after all headers
	pingTimeout time.Duration

	ctx      context.Context // ended by Close
	cancel   context.CancelFunc
	inc      Incarnation
	lastID   atomic.Uint64 // the id of the last request
	snap     atomic.Pointer[snapshot]
	ready    atomic.Bool
	counters counters

	handlers atomic.Int32 // handlers that run on their own goroutines

	// These channels wake a loop. "Room for one" is their capacity.
	viewStale      chan struct{} // room for one: the view may have changed
	search         chan struct{} // room for one: there may be an address to probe
	progress       chan struct{} // room for one: a look-up or a probe has ended
	newView        chan struct{} // room for one: pullLoop has not seen the view
	firstView      chan struct{} // closed when the first view is out
	unknownSenders chan uint64   // room for one: the process that spoke

	mu            sync.Mutex // guards the fields below; never held during a call to memberlist
	meta          meta
	metaBytes     []byte
	peers         map[uint64]*peer // by process: all others that memberlist sees alive
	gone          map[uint64]*peer // former peers, kept in case they come back
	lost          map[string]lostMember
	forgotten     map[string]uint64       // by name: the process that an operator has told this node to forget
	processes     map[string]*processInfo // by wire name
	endpoints     map[netip.AddrPort]*endpoint
	attempts      map[*joinAttempt]struct{}
	fastSearchAt  time.Time            // see speedUpSearch
	resolvingName bool                 // a goroutine is finding out who holds our name
	warned        map[string]time.Time // see warn

	announce lock        // held while memberlist gets new metadata
	rekey    lock        // held while the secrets change
	choosing lock        // held while the address is chosen
	merging  lock        // held while records enter the register
	fetching lock        // held while a page of the register is fetched
	yielding atomic.Bool // this node is about to stop for a cluster with another hash seed

	life   sync.RWMutex // guards closed against spawn
	closed bool
	wg     sync.WaitGroup
	leave  lock // keeps Leave and the end of Close apart
	left   bool
	ended  chan struct{} // closed when Close is done
}

// Start joins the cluster and returns when this node is a member. A node that reaches no seed starts alone and keeps
// trying. ctx bounds only the start. Errors: ErrConfig, ErrMismatch, ErrSecret, ErrNameTaken, or a network error for
// Bind.
func Start(ctx context.Context, cfg Config, ev Events) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := newCluster(cfg, ev)
	if err := c.create(ctx); err != nil {
		c.cancel()
		return nil, err
	}
	c.spawn(c.viewLoop)
	if err := c.join(ctx); err != nil {
		// Try to say goodbye, so the others need not detect a failure.
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.Leave(ctx)
		_ = c.Close()
		return nil, err
	}
	c.ready.Store(true)
	c.refreshView()
	<-c.firstView
	c.broadcastMeta() // Members hand keys over at once, so the handlers must have a view first.
	c.spawn(c.antiEntropyLoop)
	c.spawn(c.unknownSenderLoop)
	c.spawn(c.addressLoop)
	c.spawn(c.routeLoop)
	c.catchUp(ctx) // writes since join were not pushed to this node
	c.spawn(c.pullLoop)
	return c, nil
}

// newCluster returns a cluster that has neither sockets nor goroutines yet. cfg has passed withDefaults.
func newCluster(cfg Config, ev Events) *Cluster {
	c := &Cluster{
		cfg:    cfg,
		events: ev,
		log:    cfg.Logger,

		viewStale:      make(chan struct{}, 1),
		search:         make(chan struct{}, 1),
		progress:       make(chan struct{}, 1),
		newView:        make(chan struct{}, 1),
		unknownSenders: make(chan uint64, 1),
		firstView:      make(chan struct{}),
		ended:          make(chan struct{}),

		peers:     make(map[uint64]*peer),
		gone:      make(map[uint64]*peer),
		lost:      make(map[string]lostMember),
		forgotten: make(map[string]uint64),
		processes: make(map[string]*processInfo),
		attempts:  make(map[*joinAttempt]struct{}),
		endpoints: make(map[netip.AddrPort]*endpoint),
		warned:    make(map[string]time.Time),

		announce: make(lock, 1),
		rekey:    make(lock, 1),
		choosing: make(lock, 1),
		merging:  make(lock, 1),
		fetching: make(lock, 1),
		leave:    make(lock, 1),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.snap.Store(&snapshot{view: &View{Self: cfg.Name}})
	for _, s := range cfg.Join {
		parsed, _ := parseSeed(s) // checked by withDefaults
		c.lookups = append(c.lookups, &lookup{seed: parsed})
	}
	return c
}

// create opens the transport and starts memberlist. Other nodes can reach this one from then on.
func (c *Cluster) create(ctx context.Context) error {
	c.meta = newMeta(c.cfg, newIncarnation(), time.Now())
	c.inc = c.meta.Incarnation
	c.lastID.Store(firstID)
	c.wire = wireName(c.cfg.Name, process(c.meta.Incarnation))
	c.metaBytes = c.meta.encode()
	var err error
	logger := newLogBridge(c.log)
	c.codec, err = datagram.New(c.cfg.ClusterName, c.cfg.Secrets)
	if err != nil {
		return fmt.Errorf("%w: secrets: %w", ErrConfig, err)
	}
	tr, err := c.openTransport(ctx, logger)
	if err != nil {
		return err
	}
	c.transport = tr
	advertised := tr.Advertised()
	c.addr.Store(&advertised)
	tr.Serve(process(c.inc))
	c.logSmallBuffer()

	if err := c.startMemberlist(logger); err != nil {
		_ = tr.Shutdown()
		return err
	}
	return nil
}

// startMemberlist starts memberlist on the open transport.
func (c *Cluster) startMemberlist(logger *log.Logger) (err error) {
	m := c.cfg.memberlistConfig()
	m.Name = c.wire
	m.Transport = c.transport
	m.BindAddr, m.BindPort = c.Addr().Addr().String(), int(c.Addr().Port())
	m.AdvertiseAddr, m.AdvertisePort = m.BindAddr, m.BindPort
	m.Logger = logger
	d := &delegate{c}
	m.Delegate = d
	m.Events = d
	m.Alive = d
	m.Merge = d
	if len(c.cfg.Secrets) > 0 {
		if m.Keyring, err = memberlist.NewKeyring(c.cfg.Secrets, c.cfg.Secrets[0]); err != nil {
			return fmt.Errorf("%w: secrets: %w", ErrConfig, err)
		}
		c.keyring = m.Keyring
	}
	c.space = c.cfg.PacketSize - c.codec.HeaderSize() - c.codec.TrailerSize() - headerOverhead
	c.pingTimeout = m.ProbeTimeout
	if c.ml, err = memberlist.Create(m); err != nil {
		return fmt.Errorf("jatah: %w", err)
	}
	return nil
}

// gossiper is a *memberlist.Memberlist. A field of that type would make each package that can reach a Cluster compile
// the generic B-tree of memberlist again.
type gossiper interface {
	Join(addresses []string) (int, error)
	Leave(timeout time.Duration) error
	LocalNode() *memberlist.Node
	Ping(node string, addr net.Addr) (time.Duration, error)
	SendReliable(to *memberlist.Node, message []byte) error
	Shutdown() error
	UpdateNode(timeout time.Duration) error
}

// Addr is the address this node advertises. It can change: see Config.Advertise.
func (c *Cluster) Addr() netip.AddrPort { return *c.addr.Load() }

// setMeta changes this node's metadata and announces the change.
func (c *Cluster) setMeta(change func(*meta)) {
	c.announce.lock() // the order of changes is the order of announcements
	defer c.announce.unlock()
	c.mu.Lock()
	change(&c.meta)
	c.metaBytes = c.meta.encode()
	c.mu.Unlock()
	c.refreshView()
	// UpdateNode queues the broadcast first. There is no need to wait until it has spread.
	_ = c.ml.UpdateNode(time.Nanosecond)
}

// Send sends a message of up to MaxMessage bytes to a member, one way. It may be lost.
// Messages to one member that come at the same time share packets. msg is copied. Errors:
// ErrUnknownMember, ErrTooLarge, ErrBusy. It never waits for the network.
func (c *Cluster) Send(to string, msg []byte) error {
	p, err := c.peer(to)
	if err != nil {
		return err
	}
	if !p.fits(msg) {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(msg), c.MaxMessage())
	}
	return p.out.add(kindMsg, 0, msg)
}

// MaxMessage is the largest message that Send takes, in bytes.
func (c *Cluster) MaxMessage() int { return c.space - frameOverhead }

// peer returns the process that holds a member's name.
func (c *Cluster) peer(name string) (*peer, error) {
	if p := c.snap.Load().byName[name]; p != nil {
		return p, nil
	}
	if c.ctx.Err() != nil {
		return nil, ErrClosed
	}
	return nil, fmt.Errorf("%w: %q", ErrUnknownMember, name)
}

// spawn runs f on a goroutine that Close waits for. After Close it does nothing and returns false.
func (c *Cluster) spawn(f func()) bool {
	c.life.RLock()
	defer c.life.RUnlock()
	if c.closed {
		return false
	}
	c.wg.Go(f)
	return true
}

// sleep returns false if the cluster is closed during the wait.
func (c *Cluster) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-c.ctx.Done():
		return false
	}
}

// fail takes the node down.
func (c *Cluster) fail(err error) {
	c.life.RLock()
	closed := c.closed
	c.life.RUnlock()
	if closed {
		return
	}
	c.log.Error("cluster: going down", "error", err)
	go func() { // Not spawn: Close would wait for its own goroutine.
		_ = c.Close()
		if c.events.Down != nil && c.ready.Load() {
			c.events.Down(err)
		}
	}()
}

// leaveTimeout bounds how long Leave goes on telling the others, whatever its context allows.
const leaveTimeout = 3 * time.Second

// Leave tells the other members that this node is leaving. They drop it from their views at once, and its name is free.
// The node still answers until Close. A second call, or a call after Close, does nothing. After an error, some members
// may see a failure instead of a leave.
func (c *Cluster) Leave(ctx context.Context) error {
	c.leave.lock()
	defer c.leave.unlock()
	if c.left || c.ctx.Err() != nil {
		return nil
	}
	c.left = true
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	c.setMeta(func(m *meta) { m.State = leaving })
	err := c.sendControlAll(ctx, c.livePeers(), control{Op: opLeave})
	// The direct messages make the leave reliable. memberlist's own Leave stops the probes, and reaches processes that
	// have just joined. It waits for some rounds of gossip: 0.8 s with one other member. Those rounds never end if the
	// others leave too, so a timeout is not an error.
	end, _ := ctx.Deadline()
	_ = c.ml.Leave(max(time.Millisecond, min(time.Second, time.Until(end))))
	return err
}

// Close stops the node at once and waits for running handlers. Without Leave, the other members see a crash. It is safe
// to call twice.
func (c *Cluster) Close() error {
	c.life.Lock()
	first := !c.closed
	c.closed = true
	c.life.Unlock()
	if !first {
		<-c.ended
		return nil
	}
	c.cancel()
	c.leave.lock() // memberlist panics when Leave begins after Shutdown
	_ = c.ml.Shutdown()
	c.leave.unlock()
	c.wg.Wait()
	close(c.ended)
	return nil
}

// lock is a mutex that may be held while time passes. A goroutine that waits for a sync.Mutex would stop the clock of a
// synctest bubble. Make the channel with capacity 1.
type lock chan struct{}

func (l lock) lock()   { l <- struct{}{} }
func (l lock) unlock() { <-l }
