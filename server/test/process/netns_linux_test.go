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
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/netlab"
	"github.com/jatah-io/jatah/internal/testkit/scale"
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

// netnsCluster is a cluster of processes in network namespaces, with a secret.
type netnsCluster struct {
	t     *testing.T
	lab   *netlab.Lab
	rng   *mathrand.Rand
	web   *http.Client // from the hub
	seeds []string
	args  []string
	nodes []*member
	keys  int
}

// member is a node by its name, whichever process it is.
type member struct {
	name string
	mu   sync.Mutex
	s    *server
}

func (m *member) server() *server {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.s
}

// startNetnsCluster starts n nodes, which are all seeds, and waits until they are one cluster.
func startNetnsCluster(t *testing.T, n int, args ...string) *netnsCluster {
	t.Helper()
	return startInLab(t, newLab(t, n), n, args...)
}

// startInLab is like startNetnsCluster, and uses the first n namespaces of a lab.
func startInLab(t *testing.T, lab *netlab.Lab, n int, args ...string) *netnsCluster {
	t.Helper()
	r := &netnsCluster{t: t, lab: lab}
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
	m.s = s
}

func (r *netnsCluster) kill(i int) { r.nodes[i].server().kill() }

// bringBack starts node i again, and waits until it is ready.
func (r *netnsCluster) bringBack(i, which int) {
	r.t.Helper()
	r.launch(i, which)
	r.nodes[i].server().waitReady()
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
	r.waitSide(r.except(-1)...)
}

// waitSide waits until some nodes are a cluster without the others.
func (r *netnsCluster) waitSide(nodes ...int) {
	r.t.Helper()
	for _, i := range nodes {
		r.waitAlive(r.nodes[i], len(nodes))
		r.nodes[i].server().waitTable(len(nodes))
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
func (r *netnsCluster) keyOf(limit string, node int) string {
	r.t.Helper()
	for range 1000 {
		r.keys++
		key := fmt.Sprintf("key-%d-%x", r.keys, r.rng.Uint32())
		if r.nodes[0].server().owner(r.t, limit, key) == r.nodes[node].name {
			return key
		}
	}
	r.t.Fatalf("no key of 1000 is owned by %s", r.nodes[node].name)
	return ""
}
