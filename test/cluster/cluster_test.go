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

// checkedCluster is a testnode.Cluster with one limit, a load, and a checker of its decisions.
type checkedCluster struct {
	t     *testing.T
	nodes *testnode.Cluster
	net   *simnet.Network
	seed  uint64
	begin time.Time
	limit jatah.Limit
	rule  *bucket.Rule // of the limit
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
	droppedLinks map[[2]string]bool                          // pairs of hosts with a dropped link in either direction
	notable      func(h *host, key string, d jatah.Decision) // sees decisions; may be nil
}

// host is a place for one node at a time.
type host struct {
	cc     *checkedCluster
	number int // in checkedCluster.nodes
	name   string
	addr   string
	life   atomic.Pointer[life]
}

// life is one process.
type life struct {
	node      *jatah.Node
	lim       *jatah.Limiter
	stateless bool
}

// inCluster runs f in virtual time with a network of the given seed, and ends all that it began.
func inCluster(t *testing.T, seed uint64, limit jatah.Limit, keys int, f func(cc *checkedCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cc := &checkedCluster{t: t, seed: seed, begin: time.Now(), limit: limit,
			meters: map[string]*meter{}, bySource: map[jatah.Source]int{},
			spells: map[spell]shared{}, droppedLinks: map[[2]string]bool{}, rule: ruleOf(t, limit)}
		for i := range keys {
			cc.keys = append(cc.keys, fmt.Sprintf("key-%d", i))
		}
		t.Cleanup(cc.report) // runs last, when all goroutines have ended
		cc.nodes = testnode.NewCluster(t, seed)
		cc.net = cc.nodes.Net
		t.Cleanup(func() {
			cc.done.Store(true)
			cc.net.Heal()
			for _, h := range cc.hosts {
				h.crash()
			}
		})
		cc.nodes.SetConditions(fine)
		f(cc)
	})
}

// fine is a healthy local network.
var fine = simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: 700 * time.Microsecond}

func (cc *checkedCluster) now() time.Duration { return time.Since(cc.begin) }

// problem notes a failure from any goroutine; a few are enough.
func (cc *checkedCluster) problem(format string, args ...any) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if len(cc.problems) < 5 {
		cc.problems = append(cc.problems, fmt.Sprintf("after %v: ", cc.now())+fmt.Sprintf(format, args...))
	}
}

// report fails the test for each problem.
func (cc *checkedCluster) report() {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for _, p := range cc.problems {
		cc.t.Errorf("seed %d: %s", cc.seed, p)
	}
}

// add makes n more hosts, without nodes.
func (cc *checkedCluster) add(n int) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for range n {
		i := len(cc.hosts) + 1
		cc.hosts = append(cc.hosts, &host{cc: cc, number: i, name: fmt.Sprint("n", i), addr: testnode.Addr(i)})
	}
}

// start makes n hosts with a node on each, and returns when each of them counts all.
func (cc *checkedCluster) start(n int) {
	cc.t.Helper()
	cc.add(n)
	for _, h := range cc.hosts[:n] {
		h.open()
	}
	for _, h := range cc.hosts[:n] {
		testnode.WaitReady(cc.t, h.node())
	}
	cc.together(30*time.Second, n)
	time.Sleep(300 * time.Millisecond) // voters and backups are in place
}

// open starts a process on the host that may not be ready yet.
func (h *host) open() *life {
	h.cc.t.Helper()
	l, err := h.try()
	if err != nil {
		h.cc.t.Fatal(err)
	}
	return l
}

// boot starts a process that is asked before it is ready.
func (cc *checkedCluster) boot(h *host) {
	if _, err := h.try(); err != nil {
		cc.problem("%s starts: %v", h.name, err)
	}
}

func (h *host) try() (*life, error) {
	cc := h.cc
	cfg := jatah.Config{Node: h.name, Grace: 20 * time.Second}
	for _, s := range cc.hosts[:min(2, len(cc.hosts))] {
		cfg.Join = append(cfg.Join, s.addr)
	}
	if cc.tune != nil {
		cc.tune(&cfg)
	}
	node, err := cc.nodes.TryOpen(h.number, cfg)
	if err != nil {
		return nil, err
	}
	l := &life{node: node, stateless: len(cfg.Servers) > 0}
	if l.lim, err = testnode.Define(l.node, cc.limit); err != nil {
		return nil, err
	}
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
	h.cc.nodes.Crash(h.number)
	h.cc.mu.Lock()
	defer h.cc.mu.Unlock()
	h.cc.disturb() // a fail-over begins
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
	h.cc.partition([]*host{h}, h.cc.hosts)
	h.crash()
}

// dropLink drops what one host sends to another, until heal.
func (cc *checkedCluster) dropLink(from, to *host) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.droppedLinks[[2]string{from.name, to.name}], cc.droppedLinks[[2]string{to.name, from.name}] = true, true
	cc.net.Cut(from.addr, to.addr)
	cc.disturb()
}

// partition drops all links between two groups, until heal.
func (cc *checkedCluster) partition(one, other []*host) {
	for _, h := range one {
		for _, o := range other {
			cc.dropLink(h, o)
			cc.dropLink(o, h)
		}
	}
}

func (cc *checkedCluster) heal() {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.net.Heal()
	clear(cc.droppedLinks)
	cc.disturb()
}

// up lists the hosts with a process.
func (cc *checkedCluster) up() []*host {
	var up []*host
	for _, h := range cc.hosts {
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
func (cc *checkedCluster) within(limit time.Duration, what string, ok func() bool) time.Duration {
	cc.t.Helper()
	begin := cc.now()
	for !ok() {
		if cc.now()-begin > limit {
			cc.t.Fatalf("seed %d: after %v: not yet: %s", cc.seed, limit, what)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return cc.now() - begin
}

// together waits until every node sees n members, has them in its table, and has a lease.
func (cc *checkedCluster) together(limit time.Duration, n int) time.Duration {
	cc.t.Helper()
	return cc.within(limit, fmt.Sprintf("%d members that see each other and have leases", n), func() bool {
		for _, h := range cc.up() {
			if i := h.node().Inspect().Info(); i.K != n || !i.Ready || i.Lease == 0 {
				return false
			}
			if !h.life.Load().stateless && h.alive() != n { // an instance sees only the servers
				return false
			}
		}
		return true
	})
}

// owner is the host whose node owns the key, as the first host that is up knows.
func (cc *checkedCluster) owner(key string) *host {
	return cc.host(ownerOf(cc.up()[0].node(), cc.limit.Name, key))
}

// leader is the host whose node gives the leases, as the first host that is up knows.
func (cc *checkedCluster) leader() *host { return cc.host(cc.up()[0].node().Inspect().Info().Leader) }

func (cc *checkedCluster) host(name string) *host {
	cc.t.Helper()
	i := slices.IndexFunc(cc.hosts, func(h *host) bool { return h.name == name })
	if i < 0 {
		cc.t.Fatalf("seed %d: no host is named %q", cc.seed, name)
	}
	return cc.hosts[i]
}

// keyOf finds a key that a host owns.
func (cc *checkedCluster) keyOf(h *host) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("owned-", i); ownerOf(h.node(), cc.limit.Name, key) == h.name {
			return key
		}
	}
}

// others lists the hosts that are up but for one.
func (cc *checkedCluster) others(not *host) []*host {
	return slices.DeleteFunc(cc.up(), func(h *host) bool { return h == not })
}

// offer sets the total load, in requests per second.
func (cc *checkedCluster) offer(perSecond float64) { cc.on.Store(math.Float64bits(perSecond)) }

// generate begins a load generator for each host: at random moments, at any key.
func (cc *checkedCluster) generate() {
	hosts := float64(len(cc.hosts))
	for i, h := range cc.hosts {
		rng := rand.New(rand.NewPCG(cc.seed, uint64(1000+i)))
		go func() {
			for !cc.done.Load() {
				rate := math.Float64frombits(cc.on.Load()) / hosts
				if rate == 0 {
					time.Sleep(5 * time.Millisecond)
					continue
				}
				time.Sleep(time.Duration(rng.ExpFloat64() * float64(time.Second) / rate))
				if math.Float64frombits(cc.on.Load()) > 0 {
					go h.take(cc.keys[rng.IntN(len(cc.keys))], 1)
				}
			}
		}()
	}
}

func atOnce(hosts []*host, f func(*host)) {
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() { f(h) })
	}
	wg.Wait()
}
