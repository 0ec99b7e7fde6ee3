//go:build system

package process

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These are the faults that test/external/chaos lacks. Their limit has the fallback wait, under which a stall of the
// machine admits nothing extra, and it refills no token during a test.
const (
	yearlyQuota = 20
	yearlyFlag  = "yearly=20/year,fallback=wait"
)

// witness tells package checker what happens to some keys of the limit yearly.
type witness struct {
	*netnsCluster
	begin     time.Time
	histories map[string]*checker.History
}

// startWitness starts n nodes, and chooses two keys that each of them owns.
func startWitness(t *testing.T, n int, args ...string) *witness {
	rule, err := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{bucket.Per(yearlyQuota, 365*24*time.Hour)}})
	if err != nil {
		t.Fatal(err)
	}
	w := &witness{startNetnsCluster(t, n, append(args, "--limit", yearlyFlag)...), time.Now(),
		map[string]*checker.History{}}
	for i := range 2 * n {
		w.histories[w.keyOf("yearly", i%n)] = &checker.History{Epoch: clock.At(w.begin), Least: rule,
			Bucket: checker.Bucket{Meters: []*bucket.Meter{rule}}}
	}
	return w
}

// take asks a node until it has decided, and reports whether the key got a token.
func (w *witness) take(key string, node int) (ok bool) {
	w.t.Helper()
	h, s := w.histories[key], w.nodes[node].server()
	wait(w.t, "a decision about "+key, func() bool {
		c := &checker.Call{Span: checker.Span{From: time.Since(w.begin)}, Tokens: 1, Outcome: checker.Denied}
		d, err := s.request(s.web, "yearly", key)
		c.To, c.Fallback, ok = time.Since(w.begin), d.Source == "fallback", d.OK
		switch {
		case errors.Is(err, errUnavailable):
			c.Outcome, c.MayStay = checker.Unknown, true
		case err != nil:
			w.t.Fatal(err)
		case ok:
			c.Outcome = checker.Allowed
		}
		h.Calls = append(h.Calls, c)
		return err == nil
	})
	return ok
}

// spend takes a token of each key at each of some nodes.
func (w *witness) spend(nodes ...int) {
	w.t.Helper()
	for key := range w.histories {
		for _, i := range nodes {
			w.take(key, i)
		}
	}
}

// verify uses up each key, so that a lost token shows as an admission and a doubled one as a denial.
func (w *witness) verify() {
	w.t.Helper()
	for key, h := range w.histories {
		for i := 0; i <= yearlyQuota && w.take(key, i%len(w.nodes)); i++ {
		}
		for _, v := range h.Violations() {
			w.t.Errorf("%s: %v", key, v)
		}
	}
}

// In one case the node was declared dead, and has another address. In the other, the members may not have noticed.
func TestAKilledOwnerComesBackUnderItsName(t *testing.T) {
	besideOthers(t)
	w := startWitness(t, 3, "--expect", "3")
	victim := w.rng.IntN(3)
	w.spend(0, 1, 2)
	w.kill(victim)
	w.waitSide(w.except(victim)...)
	w.spend(w.except(victim)...)
	w.bringBack(victim, 2)
	w.waitWhole()
	w.spend(0, 1, 2)
	w.kill(victim)
	w.bringBack(victim, 2)
	w.waitWhole()
	w.verify()
}

func TestEachOfTwoNodesIsKilled(t *testing.T) {
	besideOthers(t)
	w := startWitness(t, 2)
	first := w.leader()
	for _, victim := range []int{1 - first, first} { // so one dies as a member, and one as the leader
		w.spend(0, 1)
		w.kill(victim)
		w.waitSide(1 - victim)
		w.spend(1 - victim)
		w.bringBack(victim, 1)
		w.waitWhole()
	}
	w.verify()
}

// After grace, each side decides by itself. When the partition heals, the sides merge their counts.
func TestASplitLongerThanGrace(t *testing.T) {
	besideOthers(t)
	w := startWitness(t, 3, "--grace", "5s") // with expect, one of three would found no cluster
	loner := w.rng.IntN(3)
	w.spend(0, 1, 2)
	w.apply(w.isolation(loner)...)
	w.waitSide(loner)
	w.waitSide(w.except(loner)...)
	w.spend(0, 1, 2)
	w.apply()
	w.waitWhole()
	for key := range w.histories {
		wait(t, "the usage of both sides of "+key, func() bool {
			var state struct{ Remaining int }
			err := w.nodes[loner].server().read("/v1/peek?limit=yearly&key="+key, &state)
			return err == nil && state.Remaining <= yearlyQuota-6
		})
	}
	w.verify()
}

func TestNoFalseDenialsWhenANodeStallsRepeatedly(t *testing.T) {
	besideOthers(t)
	servers := startCluster(t, 3, slowLimits...)
	logins(t, servers, 5, true)
	newcomers(t, servers, func() {
		for i := range 10 {
			sleep(500 * time.Millisecond)
			servers[0].signal(syscall.SIGSTOP)
			sleep(checker.Lease / time.Duration(1+i%2)) // the node keeps its lease in some stalls, and loses it in others
			servers[0].signal(syscall.SIGCONT)
		}
	}).wantAllAllowed(t, "new users with the default fallback")
	logins(t, servers, 1, false)

	// The death of a node leaves no partition unavailable, and gives nobody new logins.
	for _, s := range servers {
		s.waitTable(3)
		wait(t, "complete backups", func() bool {
			return strings.Contains(s.get("/metrics"), "\njatah_partitions_under_replicated 0\n")
		})
	}
	servers[1].kill()
	servers = []*server{servers[0], servers[2]}
	for i := range 60 {
		if d := servers[i%2].decided("login", fmt.Sprint("after-", i)); !d.OK {
			t.Errorf("a new user after a kill: %+v", d)
		}
	}
	logins(t, servers, 1, false)
}

func TestSecretsBeyondLoopback(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 2, "--expect", "2", "--limit", "api=1/h,burst=2,fallback=wait", patient)
	for i, want := range []bool{true, true, false} {
		if d := r.nodes[i%2].server().decided("api", "user"); d.OK != want {
			t.Errorf("take %d of a burst of 2, at either node in turn: allowed %v", i+1, d.OK)
		}
	}

	seed := r.nodes[0].server().bind
	for _, c := range []struct {
		args []string
		want string // beside the word "secret"
	}{
		{[]string{"--secret-file", secretFile(t)}, seed},
		{[]string{"--insecure"}, seed},
		{nil, "insecure"},
	} {
		s := r.run(0, 2, append(c.args, "--node", "stranger", "--join", seed)...)
		expect.Equal(t, fmt.Sprint("exit code with ", c.args), s.exitCode(), exitFailed)
		if text := s.Log(); !strings.Contains(text, "secret") || !strings.Contains(text, c.want) {
			t.Errorf("a node with %q says %q, want the word secret and %s", c.args, text, c.want)
		}
	}
	for _, m := range r.nodes {
		r.waitAlive(m, 2) // the two nodes, and no stranger
		m.server().signal(syscall.SIGTERM)
	}
	for _, m := range r.nodes {
		expect.Equal(t, "exit code of "+m.name, m.server().exitCode(), 0)
	}
}
