package clustertest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// These tests run clusters of real nodes in virtual time, on a network in memory. Which goroutine of a bubble runs
// first is the scheduler's choice, so they assert invariants and never traces.
//
// An idle node costs about 3 ms of CPU for each virtual second, which is most of the time that these tests take. So
// keep sleeps short, and leave rows that vary little to a larger scale.

// tolerance is for the checker's own arithmetic, in tokens.
const tolerance = 1e-6

// bubble is a cluster, its load and its oracle.
type bubble struct {
	t     *testing.T
	nodes *testnode.Cluster
	net   *simnet.Network
	rng   *rand.Rand // only for the test's goroutine
	seed  uint64
	begin time.Time
	limit jatah.Limit
	alg   *bucket.Rule // nil: one token bucket of the limit
	keys  []string
	hosts []*host
	tune  func(*jatah.Config) // nil: nothing to change

	on   atomic.Uint64 // offered requests per second, as float bits
	done atomic.Bool

	mu           sync.Mutex // guards what follows; never held while time passes
	meters       map[string]*meter
	offered      int
	slowest      time.Duration
	bySource     map[jatah.Source]int
	problems     []string
	spells       map[spell]shared
	calmAt       time.Duration                               // the last fail-over has ended by then
	lossy        bool                                        // the weather loses packets
	droppedLinks map[[2]string]bool                          // pairs of hosts with a dropped link in either direction
	droppedAt    time.Duration                               // of the last partition
	paused       map[string]bool                             // names
	notable      func(h *host, key string, d jatah.Decision) // sees decisions; may be nil
}

// host is a place for one node at a time.
type host struct {
	b      *bubble
	number int // in bubble.nodes
	name   string
	addr   string
	life   atomic.Pointer[life]
	paused atomic.Bool
	weight float64 // its part of the load; 1 is normal
}

// life is one process.
type life struct {
	node *jatah.Node
	lim  *jatah.Limiter
}

// inBubble runs f in virtual time with a network of the given seed, and ends all that it began.
func inBubble(t *testing.T, seed uint64, limit jatah.Limit, keys int, f func(b *bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bubble{t: t, rng: rand.New(rand.NewPCG(seed, 1)), seed: seed, begin: time.Now(), limit: limit,
			meters: map[string]*meter{}, bySource: map[jatah.Source]int{},
			spells: map[spell]shared{}, droppedLinks: map[[2]string]bool{}, paused: map[string]bool{}}
		if limit.Algorithm != jatah.Concurrency { // permits have their own oracle
			b.alg = ruleOf(t, limit)
		}
		if b.alg == nil && b.limit.Burst == 0 {
			b.limit.Burst = limit.Rate.Count
		}
		for i := range keys {
			b.keys = append(b.keys, fmt.Sprintf("key-%d", i))
		}
		t.Cleanup(b.report) // runs last, when all goroutines have ended
		b.nodes = testnode.NewCluster(t, seed)
		b.net = b.nodes.Net
		t.Cleanup(func() {
			b.done.Store(true)
			b.net.Heal()
			for _, h := range b.hosts {
				h.crash()
			}
		})
		b.weather(fine)
		f(b)
	})
}

// fine is a healthy local network.
var fine = simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: 700 * time.Microsecond}

// rough is the worst weather that the guarantees are checked in.
func rough(loss float64) simnet.Conditions {
	return simnet.Conditions{Loss: loss, Duplicate: 0.05, DelayMin: 200 * time.Microsecond,
		DelayMax: 1200 * time.Microsecond,
		Straggle: 0.02, StraggleMax: 400 * time.Millisecond}
}

func (b *bubble) weather(c simnet.Conditions) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lossy {
		b.disturb()
	}
	b.lossy = c.Loss > 0
	if err := b.net.Set(c); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bubble) now() time.Duration { return time.Since(b.begin) }

// problem notes a failure from any goroutine; a few are enough.
func (b *bubble) problem(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.problems) < 5 {
		b.problems = append(b.problems, fmt.Sprintf("after %v: ", b.now())+fmt.Sprintf(format, args...))
	}
}

// report fails the test for each problem.
func (b *bubble) report() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.problems {
		b.t.Errorf("seed %d: %s", b.seed, p)
	}
}

// add makes n more hosts, without nodes.
func (b *bubble) add(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for range n {
		i := len(b.hosts) + 1
		b.hosts = append(b.hosts, &host{b: b, number: i, name: fmt.Sprint("n", i), addr: testnode.Addr(i), weight: 1})
	}
}

// start makes n hosts with a node on each, and returns when each of them counts all.
func (b *bubble) start(n int) {
	b.t.Helper()
	b.add(n)
	for _, h := range b.hosts[:n] {
		h.open()
	}
	for _, h := range b.hosts[:n] {
		testnode.WaitReady(b.t, h.node())
	}
	b.together(30*time.Second, n)
	time.Sleep(300 * time.Millisecond) // voters and backups are in place
}

// open starts a process on the host that may not be ready yet.
func (h *host) open() *life {
	h.b.t.Helper()
	l, err := h.try()
	if err != nil {
		h.b.t.Fatal(err)
	}
	return l
}

// boot starts a process that is asked before it is ready.
func (b *bubble) boot(h *host) {
	if _, err := h.try(); err != nil {
		b.problem("%s starts: %v", h.name, err)
	}
}

func (h *host) try() (*life, error) {
	b := h.b
	cfg := jatah.Config{Node: h.name, Grace: 20 * time.Second}
	for _, s := range b.hosts[:min(2, len(b.hosts))] {
		cfg.Join = append(cfg.Join, s.addr)
	}
	if b.tune != nil {
		b.tune(&cfg)
	}
	node, err := b.nodes.TryOpen(h.number, cfg)
	if err != nil {
		return nil, err
	}
	l := &life{node: node}
	if l.lim, err = testnode.Define(l.node, b.limit); err != nil {
		return nil, err
	}
	h.paused.Store(false)
	h.life.Store(l)
	return l, nil
}

func (h *host) node() *jatah.Node { return h.life.Load().node }

func (h *host) limiter() *jatah.Limiter { return h.life.Load().lim }

// crash ends the process as kill -9 does.
func (h *host) crash() {
	l := h.life.Swap(nil)
	if l == nil {
		return
	}
	h.b.nodes.Crash(h.number)
	h.setPaused(false) // a fail-over begins
}

// leave ends the process in good order.
func (h *host) leave() {
	l := h.life.Load()
	if l == nil {
		return
	}
	_ = l.node.Close() // under faults, some members may not hear the goodbye
	h.life.CompareAndSwap(l, nil)
}

// die ends the host with its process: nothing answers at its address, not even with a reset.
func (h *host) die() {
	h.b.partition([]*host{h}, h.b.hosts)
	h.crash()
}

func (h *host) pause()  { h.setPaused(true); h.b.net.Pause(h.addr) }
func (h *host) resume() { h.b.net.Resume(h.addr); h.setPaused(false) }

func (h *host) setPaused(paused bool) {
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	h.b.disturb()
	h.paused.Store(paused)
	if h.b.paused[h.name] = true; !paused {
		delete(h.b.paused, h.name)
	}
}

// dropLink drops what one host sends to another, until heal.
func (b *bubble) dropLink(from, to *host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.droppedLinks[[2]string{from.name, to.name}], b.droppedLinks[[2]string{to.name, from.name}] = true, true
	b.droppedAt = b.now()
	b.net.Cut(from.addr, to.addr)
	b.disturb()
}

// partition drops all links between two groups, until heal.
func (b *bubble) partition(one, other []*host) {
	for _, h := range one {
		for _, o := range other {
			b.dropLink(h, o)
			b.dropLink(o, h)
		}
	}
}

func (b *bubble) heal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.net.Heal()
	clear(b.droppedLinks)
	b.disturb()
}

// up lists the hosts with a process.
func (b *bubble) up() []*host {
	var up []*host
	for _, h := range b.hosts {
		if h.life.Load() != nil {
			up = append(up, h)
		}
	}
	return up
}

// alive is the number of members that the host's node sees alive.
func (h *host) alive() (n int) {
	for _, m := range h.node().Inspect().Info().Members {
		if m.State == inspect.Alive {
			n++
		}
	}
	return n
}

// gossipTime is a safe deadline for news by gossip. Gossip may miss a node until the next exchange of the whole state.
const gossipTime = 3 * time.Minute

// within waits in virtual time until ok returns true, and returns how long that took.
func (b *bubble) within(limit time.Duration, what string, ok func() bool) time.Duration {
	b.t.Helper()
	begin := b.now()
	for !ok() {
		if b.now()-begin > limit {
			b.t.Fatalf("seed %d: after %v: not yet: %s", b.seed, limit, what)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return b.now() - begin
}

// together waits until every node sees n members, has them in its table, and has a lease.
func (b *bubble) together(limit time.Duration, n int) time.Duration {
	b.t.Helper()
	return b.within(limit, fmt.Sprintf("%d members that see each other and have leases", n), func() bool {
		for _, h := range b.up() {
			if i := h.node().Inspect().Info(); i.K != n || !i.Ready || i.Lease == 0 || h.alive() != n {
				return false
			}
		}
		return true
	})
}

// owner is the host whose node owns the key.
func (b *bubble) owner(key string) *host {
	b.t.Helper()
	for range 100 {
		if h := b.find(key); h != nil {
			return h
		}
		time.Sleep(100 * time.Millisecond)
	}
	b.t.Fatalf("seed %d: nobody owns %s", b.seed, key)
	return nil
}

// find returns the host that owns the key, by the first host that knows. It returns nil if the owner is gone and not
// yet replaced.
func (b *bubble) find(key string) *host {
	for _, h := range b.up() {
		st, _ := h.limiter().Peek(b.t.Context(), key) // the State names the owner even with an error
		if i := slices.IndexFunc(b.hosts, func(h *host) bool {
			return h.name == st.Owner && h.life.Load() != nil
		}); i >= 0 {
			return b.hosts[i]
		}
	}
	return nil
}

// leader is the host whose node gives the leases, as the first host that is up knows.
func (b *bubble) leader() *host {
	b.t.Helper()
	name := b.up()[0].node().Inspect().Info().Leader
	i := slices.IndexFunc(b.hosts, func(h *host) bool { return h.name == name })
	if i < 0 {
		b.t.Fatalf("seed %d: the leader is %q", b.seed, name)
	}
	return b.hosts[i]
}

// keyOf finds a key that a host owns.
func (b *bubble) keyOf(h *host) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("owned-", i); ownerOf(h.node(), b.limit.Name, key) == h.name {
			return key
		}
	}
}

// others lists the hosts that are up but for one.
func (b *bubble) others(not *host) []*host {
	return slices.DeleteFunc(b.up(), func(h *host) bool { return h == not })
}

// offer sets the total load, in requests per second.
func (b *bubble) offer(perSecond float64) { b.on.Store(math.Float64bits(perSecond)) }

// generate begins a load generator for each host: at random moments, at any key.
func (b *bubble) generate() {
	var sum float64
	for _, h := range b.hosts {
		sum += h.weight
	}
	for i, h := range b.hosts {
		rng := rand.New(rand.NewPCG(b.seed, uint64(1000+i)))
		go func() {
			for !b.done.Load() {
				rate := math.Float64frombits(b.on.Load()) * h.weight / sum
				if rate == 0 {
					time.Sleep(5 * time.Millisecond)
					continue
				}
				time.Sleep(time.Duration(rng.ExpFloat64() * float64(time.Second) / rate))
				if math.Float64frombits(b.on.Load()) > 0 {
					go h.take(b.keys[rng.IntN(len(b.keys))], 1)
				}
			}
		}()
	}
}
