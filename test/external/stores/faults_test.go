//go:build unix

package stores

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// faultLength outlasts two timeouts of the clients, a failover, and the time in which a backup acts for an owner.
const faultLength = 5 * time.Second

// All settings are the defaults. Each node fails in turn, so that one of them is the client's, and one the leader.
func (p *project) oneOfThreeFails(t *testing.T) {
	c := p.nodes(t, 3)
	for i := range c.Procs {
		p.wantNoFailure(t, fmt.Sprint("node ", i, " is frozen"), c.HTTP, func() {
			check(t, c.Procs[i].Signal(syscall.SIGSTOP))
		})
		check(t, c.Procs[i].Signal(syscall.SIGCONT))
		check(t, c.Settle(t.Context()))
	}
	for i := range c.Procs {
		p.wantNoFailure(t, fmt.Sprint("node ", i, " is killed"), c.HTTP, func() { check(t, c.Procs[i].Kill()) })
		err := c.StartAgain(t.Context(), i)
		proctest.Cleanup(t, fmt.Sprint("restarted node ", i), c.Procs[i])
		check(t, err)
		check(t, c.Settle(t.Context()))
	}
}

// wantNoFailure causes a fault while each process has more callers than its client has batches in flight.
func (p *project) wantNoFailure(t *testing.T, what string, nodes []string, fault func()) {
	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	var users atomic.Int64
	for _, l := range p.libraries {
		a := l.with(t, settings{Nodes: nodes})
		n := 2 // for each of three strategies
		if !l.isPython() {
			n = 6
		}
		for range n {
			callers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
					if got := a.get(t, "/many", fmt.Sprint(users.Add(1)%50)); got.status != 200 {
						t.Errorf("%s: %s has responded with %d: %s", what, l, got.status, got.body)
					}
				}
			})
		}
	}
	proctest.Wait(t, "the first requests", func() bool { return users.Load() > 100 })
	fault()
	time.Sleep(faultLength)
}

// A node without the others has only a share of a slow limit, which must not look like a count.
func (p *project) cutOff(t *testing.T) {
	c := p.nodes(t, 3)
	for _, other := range c.Procs[1:] {
		check(t, other.Signal(syscall.SIGSTOP))
	}
	proctest.Wait(t, "the end of the lease", func() bool {
		leased, err := proc.Metric(t.Context(), c.HTTP[0], "jatah_leased")
		return err == nil && leased == 0
	})
	s := settings{Nodes: c.HTTP[:1], Timeout: patience.Seconds()}
	p.eachLibrary(t, func(t *testing.T, l library) {
		for user := range 5 {
			expect.Equal(t, "a new user", l.with(t, s).get(t, "/many", strconv.Itoa(user)).status, 200)
		}
		expect.Equal(t, "beyond the share", l.with(t, s).statuses(t, 2, "/plain", "ada")[1], 500)
	})
	s.OnError = "memory"
	logins := p.libraries[0].with(t, s).statuses(t, 3, "/login?status=401", "ada")
	expect.Equal(t, "logins with the fallback in memory", logins, []int{401, 401, 429})
}
