//go:build system

package process

import (
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/test/kit/netlab"
	"github.com/jatah-io/jatah/test/kit/scale"
)

// claiming is held while a lab is claimed, because the search for abandoned labs tries their locks.
var claiming sync.Mutex

// newLab makes the network, or skips the test where that is not possible.
func newLab(t *testing.T, nodes int) *netlab.Lab {
	t.Helper()
	needProcesses(t)
	claiming.Lock()
	l, err := netlab.New("jatah-test", nodes)
	claiming.Unlock()
	switch {
	case errors.Is(err, netlab.ErrUnavailable):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// apply makes these the only faults, and returns how many packets those before have dropped.
func (r *netnsCluster) apply(drops ...netlab.Drop) uint64 {
	r.t.Helper()
	dropped, err := r.lab.Apply(drops...)
	if err != nil {
		r.t.Fatal(err)
	}
	return dropped
}

// isolation returns the faults that cut node i off from the others. The lab counts its nodes from 1.
func (r *netnsCluster) isolation(i int) []netlab.Drop {
	var others []int
	for _, j := range r.except(i) {
		others = append(others, j+1)
	}
	return netlab.Between([]int{i + 1}, others, 1)
}

// kinds are the limits that most faults are tried on.
func kinds() []rule {
	return []rule{
		{"strict-wait", 30, 60, "strict", "wait"},
		{"auto-wait", 30, 60, "auto", "wait"},
		{"auto-share", 30, 60, "auto", "share"},
		{"auto-local", 30, 60, "auto", "local"},
	}
}

// netnsCluster is a cluster of processes in network namespaces, encrypted, with limits.
type netnsCluster struct {
	t      *testing.T
	lab    *netlab.Lab
	rng    *mathrand.Rand
	web    *http.Client // from the hub
	rules  []rule
	seeds  []string
	args   []string
	nodes  []*member
	begin  time.Time // all times of streams count from here
	meant  int       // pauses that the test made
	keys   int
	losses []loss
}

// member is a node by its name, whichever process it is.
type member struct {
	name string
	mu   sync.Mutex
	s    *server
	all  []*server
	down atomic.Bool // requests may fail
}

func (m *member) server() *server {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.s
}

// startNetnsCluster starts n nodes that know how many they are meant to be.
func startNetnsCluster(t *testing.T, n int, rules []rule, args ...string) *netnsCluster {
	t.Helper()
	return startNetnsNodes(t, n, rules, append(args, "--expect", fmt.Sprint(n))...)
}

// startNetnsNodes starts n nodes, which are all seeds, and waits until they are one cluster.
func startNetnsNodes(t *testing.T, n int, rules []rule, args ...string) *netnsCluster {
	t.Helper()
	return startInLab(t, newLab(t, n), n, rules, args...)
}

// startInLab is like startNetnsNodes, and uses the first n namespaces of a lab.
func startInLab(t *testing.T, lab *netlab.Lab, n int, rules []rule, args ...string) *netnsCluster {
	t.Helper()
	r := &netnsCluster{t: t, lab: lab, rules: rules, begin: time.Now()}
	// The seed chooses keys and victims. Real processes do not replay, but the keys get the same owners.
	r.rng = mathrand.New(mathrand.NewPCG(scale.FirstSeed(), 0))
	transport := &http.Transport{DialContext: r.lab.Dial, MaxIdleConnsPerHost: 128, IdleConnTimeout: spareTime}
	r.web = &http.Client{Transport: transport}
	t.Cleanup(transport.CloseIdleConnections)

	for i := range n {
		r.seeds = append(r.seeds, r.lab.Address(i+1, 1)+":7946")
		r.nodes = append(r.nodes, &member{name: fmt.Sprint("n", i+1)})
	}
	r.args = append([]string{"--secret-file", secretFile(t)}, args...)
	for _, l := range rules {
		r.args = append(r.args, "--limit", l.flag())
	}
	for i := range n {
		r.launch(i, 1)
	}
	for i := range n {
		r.nodes[i].server().waitReady()
	}
	r.waitWhole()
	return r
}

func secretFile(t *testing.T) string { return writeFile(t, t.TempDir(), "secret", newSecret()) }

// launch starts the process of node i at one of its two addresses.
func (r *netnsCluster) launch(i, which int) {
	r.t.Helper()
	m := r.nodes[i]
	r.seeds[i] = r.lab.Address(i+1, which) + ":7946" // as a name server would
	s := r.run(i, which, append([]string{"--node", m.name, "--join", strings.Join(r.seeds, ",")}, r.args...)...)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.s, m.all = s, append(m.all, s)
}

// strike runs a fault that may take an owner away, and notes when.
func (r *netnsCluster) strike(fault func()) {
	from := time.Since(r.begin)
	fault()
	r.losses = append(r.losses, loss{from, time.Since(r.begin)})
}

func (r *netnsCluster) kill(i int) {
	r.nodes[i].down.Store(true)
	r.strike(r.nodes[i].server().kill)
}

// bringBack starts node i again. It gets requests as soon as it is ready.
func (r *netnsCluster) bringBack(i, which int) {
	r.t.Helper()
	r.launch(i, which)
	r.nodes[i].server().waitReady()
	r.nodes[i].down.Store(false)
}

// run starts a process in the namespace of node i.
func (r *netnsCluster) run(i, which int, args ...string) *server {
	r.t.Helper()
	address := r.lab.Address(i+1, which)
	var s *server
	err := r.lab.In(i+1, func() {
		ports := []string{"--http", address + ":8080", "--insecure-http", "--bind", address + ":7946"}
		s = launch(r.t, append(ports, args...)...)
	})
	if err != nil {
		r.t.Fatal(err)
	}
	s.http, s.bind, s.web = address+":8080", address+":7946", r.web
	return s
}

// waitWhole waits until every node sees every other, and has all in its table.
func (r *netnsCluster) waitWhole() {
	r.t.Helper()
	for _, m := range r.nodes {
		r.waitAlive(m, len(r.nodes))
		m.server().waitTable(len(r.nodes))
	}
}

func (r *netnsCluster) waitAlive(m *member, n int) {
	r.t.Helper()
	wait(r.t, fmt.Sprintf("%s seeing %d members", m.name, n), func() bool {
		return len(m.server().members("alive")) == n
	})
}

// leader returns the index of the leader.
func (r *netnsCluster) leader() (i int) {
	r.t.Helper()
	wait(r.t, "a leader", func() bool {
		var view struct{ Leader string }
		err := r.nodes[0].server().read("/v1/cluster", &view)
		i = slices.IndexFunc(r.nodes, func(m *member) bool { return m.name == view.Leader })
		return err == nil && i >= 0
	})
	return i
}

// except are the nodes other than i.
func (r *netnsCluster) except(i int) (others []int) {
	for j := range r.nodes {
		if j != i {
			others = append(others, j)
		}
	}
	return others
}

// keyOf finds an unused key that a node owns.
func (r *netnsCluster) keyOf(limit rule, node int) string {
	r.t.Helper()
	for range 1000 {
		r.keys++
		key := fmt.Sprintf("key-%d-%x", r.keys, r.rng.Uint32())
		if r.nodes[0].server().owner(r.t, limit.name, key) == r.nodes[node].name {
			return key
		}
	}
	r.t.Fatalf("no key of 1000 is owned by %s", r.nodes[node].name)
	return ""
}

// unmeant is how often the machine did not run a node for so long that it took
// it for a pause, besides the pauses that the test made.
func (r *netnsCluster) unmeant() int {
	n := -r.meant
	for _, m := range r.nodes {
		m.mu.Lock()
		n += paused(m.all)
		m.mu.Unlock()
	}
	return max(n, 0)
}
