//go:build system

package process

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/netlab"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// A replica of examples/service starts while it cannot form a cluster with the only other replica. It must answer while
// the fault lasts, and share its counts when the network has healed. The test allows half of Grace for the first
// answer, so that it passes on a slow machine. Run it with -v to see the time.
func TestAReplicaServesWithoutItsCluster(t *testing.T) {
	besideOthers(t)
	program := buildProgram(t, "examples/service")
	faults := map[string][]netlab.Drop{
		"the other host is silent": netlab.Between([]int{1}, []int{2}, 1),
		"one direction is blocked": {{From: 1, To: 2, Loss: 1}},
	}
	for name, fault := range faults {
		t.Run("first start/"+name, func(t *testing.T) {
			t.Parallel()
			r := newReplicaPair(t, program)
			r.apply(fault...)
			r.start(1)
			r.start(2)
			r.healAndAwaitSharing()
		})
		t.Run("restart/"+name, func(t *testing.T) {
			t.Parallel()
			r := newReplicaPair(t, program)
			first := r.start(1)
			r.start(2)
			wait(t, "shared counts before the fault", r.sharesCounts)
			r.apply(fault...)
			first.Kill()
			r.start(1)
			r.healAndAwaitSharing()
		})
	}
}

// replicaPair runs examples/service on the hosts 1 and 2 of a lab.
type replicaPair struct {
	t       *testing.T
	lab     *netlab.Lab
	program string
	secret  string // the path of the file
	clients int    // how many addresses newClient has returned
}

func newReplicaPair(t *testing.T, program string) *replicaPair {
	return &replicaPair{t: t, lab: newLab(t, 2), program: program, secret: secretFile(t)}
}

// apply makes these the only faults, and returns how many packets those before have dropped.
func (r *replicaPair) apply(drops ...netlab.Drop) uint64 {
	r.t.Helper()
	dropped, err := r.lab.Apply(drops...)
	if err != nil {
		r.t.Fatal(err)
	}
	return dropped
}

// start starts the replica of a host, and returns when it has admitted its first request.
func (r *replicaPair) start(host int) (p *proc.Process) {
	r.t.Helper()
	bind := func(host int) string { return r.lab.Address(host, 1) + ":7946" }
	spec := proc.Spec{Name: fmt.Sprint("replica ", host), Program: r.program, Env: []string{
		fmt.Sprint("JATAH_NODE=n", host),
		"JATAH_CLUSTER_BIND=" + bind(host),
		"JATAH_CLUSTER_JOIN=" + bind(1) + "," + bind(2),
		"JATAH_CLUSTER_SECRET_FILE=" + r.secret,
		"JATAH_TRUSTED_PROXIES=none",
	}}
	begin := time.Now()
	expect.Is(r.t, "entering the namespace", r.lab.In(host, func() { p = proctest.Start(r.t, spec) }), nil)
	client, status := r.newClient(), 0
	wait(r.t, "an answer of "+spec.Name, func() bool {
		status = r.request(host, client)
		return status != 0
	})
	r.t.Logf("%s answered after %v", spec.Name, time.Since(begin).Round(10*time.Millisecond))
	expect.Equal(r.t, "first status", status, http.StatusOK)
	return p
}

func (r *replicaPair) healAndAwaitSharing() {
	r.t.Helper()
	if r.sharesCounts() {
		r.t.Error("the replicas share their counts in spite of the fault")
	}
	if r.apply() == 0 {
		r.t.Error("the fault has dropped no packet")
	}
	begin := time.Now()
	wait(r.t, "shared counts after the fault", r.sharesCounts)
	r.t.Logf("the counts were shared %v after the fault", time.Since(begin).Round(10*time.Millisecond))
}

// sharesCounts reports whether each replica denies a new client that has used up its limit at the other replica.
func (r *replicaPair) sharesCounts() bool {
	r.t.Helper()
	const limit = 10 // of examples/service
	deniesAfter := func(spender, other int) bool {
		client := r.newClient()
		for range limit {
			if r.request(spender, client) != http.StatusOK {
				return false
			}
		}
		return r.request(other, client) == http.StatusTooManyRequests
	}
	return deniesAfter(1, 2) && deniesAfter(2, 1)
}

// newClient returns an unused loopback address. The service limits by address, so that client has its whole limit.
func (r *replicaPair) newClient() net.IP {
	r.clients++
	return net.IPv4(127, 1, byte(r.clients>>8), byte(r.clients))
}

// request returns the status of one request to the replica of a host, or 0 if the replica does not listen.
func (r *replicaPair) request(host int, client net.IP) int {
	r.t.Helper()
	var (
		conn net.Conn
		err  error
	)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: client}}
	dial := func() { conn, err = dialer.Dial("tcp", "127.0.0.1:9000") } // the service listens only on loopback
	expect.Is(r.t, "entering the namespace", r.lab.In(host, dial), nil)
	if err != nil {
		return 0
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(proctest.Patience))
	io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
	status := readResponse(r.t, conn).StatusCode
	if status != http.StatusOK && status != http.StatusTooManyRequests {
		r.t.Fatalf("replica %d answers with status %d", host, status)
	}
	return status
}
