package process

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// slowLimits hardly refill during a test, so a key that starts empty is refused. Each allows five requests or more.
var slowLimits = []string{
	"--limit", "daily=1000/d",
	"--limit", "login=5/10min,algorithm=sliding_log,fallback=wait",
	"--limit", "day=1000/d,algorithm=fixed_window,calendar=day,fallback=wait",
}

// answers counts how requests ended. Safe for concurrent use.
type answers struct{ allowed, refused, unavailable, failed atomic.Int64 }

func (a *answers) add(d decision, err error) {
	switch {
	case errors.Is(err, errUnavailable):
		a.unavailable.Add(1)
	case err != nil:
		a.failed.Add(1)
	case d.Allowed:
		a.allowed.Add(1)
	default:
		a.refused.Add(1)
	}
}

func (a *answers) String() string {
	return fmt.Sprintf("%d allowed, %d refused, %d times 503, %d without an answer",
		a.allowed.Load(), a.refused.Load(), a.unavailable.Load(), a.failed.Load())
}

func (a *answers) wantAllAllowed(t *testing.T, who string) {
	t.Helper()
	t.Logf("%s: %v", who, a)
	if a.allowed.Load() == 0 || a.refused.Load()+a.unavailable.Load()+a.failed.Load() > 0 {
		t.Errorf("%s: not all were allowed", who)
	}
}

// keepAsking asks each server 50 times a second, until stop is called. key names the key of the nth request.
func keepAsking(t *testing.T, servers []*server, limit string, key func(n int64) string) (a *answers, stop func()) {
	a = new(answers)
	web := &http.Client{Transport: &http.Transport{IdleConnTimeout: spareTime}}
	var ended atomic.Bool
	var sent atomic.Int64
	var workers sync.WaitGroup
	for _, s := range servers {
		workers.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); !ended.Load(); <-pace {
				a.add(s.ask(web, limit, key(sent.Add(1))))
			}
		})
	}
	stop = func() {
		ended.Store(true)
		workers.Wait()
		web.CloseIdleConnections()
	}
	t.Cleanup(stop)
	return a, stop
}

func newUser(n int64) string { return fmt.Sprint("new-", n) }

// newcomers sends new users to each of slowLimits while a fault runs, and until 100 more of them were allowed.
// Nobody may get 429. newcomers returns the answers of the limit with the default fallback.
func newcomers(t *testing.T, servers []*server, fault func()) *answers {
	t.Helper()
	all := map[string]*answers{}
	for _, limit := range []string{"daily", "login", "day"} {
		a, stop := keepAsking(t, servers, limit, newUser)
		defer stop()
		all[limit] = a
	}
	fault()
	for limit, a := range all {
		enough := a.allowed.Load() + 100
		wait(t, "new users of "+limit, func() bool { return a.allowed.Load() >= enough || a.refused.Load() > 0 })
		if t.Logf("%s: %v", limit, a); a.refused.Load() > 0 {
			t.Errorf("%s: new users got 429", limit)
		}
	}
	return all["daily"]
}

// decided asks until the answer is not 503. With the fallback wait, a busy machine may cause a 503 at any time.
func (s *server) decided(limit, key string) (d decision) {
	s.t.Helper()
	var err error
	wait(s.t, "a decision about "+key, func() bool {
		d, err = s.ask(s.web, limit, key)
		return !errors.Is(err, errUnavailable)
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

// logins lets 12 users try to log in, at the servers in turn. Every try must end as wanted.
func logins(t *testing.T, servers []*server, tries int, want bool) {
	t.Helper()
	for try := range tries {
		for user := range 12 {
			if d := servers[(user+try)%len(servers)].decided("login", fmt.Sprint("user-", user)); d.Allowed != want {
				t.Errorf("login %d of user %d: %+v", try+1, user, d)
			}
		}
	}
}

// Requests come from the first moment. They get 503 until the node is ready, and then the whole limit.
func TestInnocentsAtAColdStart(t *testing.T) {
	longer.Only(t)
	besideOthers(t)
	ports, begin := lastingPorts(t, 6), time.Now()
	var servers []*server
	for i := range 3 {
		s := launch(t, append([]string{"--node", nodeLabel(i + 1), "--bind", ports[i], "--http", ports[3+i],
			"--join", strings.Join(ports[:3], ","), "--limit", perUser.flag()}, slowLimits...)...)
		s.http = ports[3+i]
		servers = append(servers, s)
	}
	regulars, stop := keepAsking(t, servers, perUser.name, func(n int64) string { return fmt.Sprint("user-", n%18) })
	newcomers(t, servers, func() {
		for _, s := range servers {
			s.waitReady()
		}
		t.Logf("all are ready after %v", time.Since(begin).Round(time.Millisecond))
	})
	stop()
	if t.Logf("18 users: %v", regulars); regulars.refused.Load() > 0 || regulars.allowed.Load() == 0 {
		t.Error("users within their limit were refused")
	}
	logins(t, servers, 5, true)
	logins(t, servers, 1, false)
}

func TestInnocentsWhenANodeStopsTenTimes(t *testing.T) {
	longer.Only(t)
	besideOthers(t)
	servers := startCluster(t, 3, slowLimits...)
	logins(t, servers, 5, true)
	newcomers(t, servers, func() {
		for range 10 {
			sleep(500 * time.Millisecond)
			servers[0].signal(syscall.SIGSTOP)
			sleep(500 * time.Millisecond)
			servers[0].signal(syscall.SIGCONT)
		}
	}).wantAllAllowed(t, "new users with the default fallback")
	logins(t, servers, 1, false)

	// The death of a node leaves no partition undecided, and gives nobody new logins.
	for _, s := range servers {
		s.waitTable(3)
	}
	sleep(time.Second)
	servers[1].kill()
	servers = []*server{servers[0], servers[2]}
	for i := range 60 {
		if d := servers[i%2].decided("login", fmt.Sprint("after-", i)); !d.Allowed {
			t.Errorf("a new user after a kill: %+v", d)
		}
	}
	logins(t, servers, 1, false)
}

// Three clients ask for 60 000 new keys. Meanwhile 20 known users ask another limit, and a greedy user a third.
func TestInnocentsInAFloodOfNewKeys(t *testing.T) {
	longer.Only(t)
	needProcesses(t) // alone: the flood takes all that the machine has
	servers := startCluster(t, 3, "--limit", "daily=1000/d", "--limit", "wide=1000000/s", "--limit", perUser.flag())
	known, stop := keepAsking(t, servers, "wide", func(n int64) string { return fmt.Sprint("known-", n%20) })
	wait(t, "the known users being known", func() bool { return known.allowed.Load() >= 120 })
	var fresh answers
	var clients sync.WaitGroup
	var finished atomic.Int32
	for i, s := range servers {
		c, err := client.New(client.Config{
			Addrs: []string{s.http}, HTTP: s.web, Timeout: patience, Retry: client.Retry{Attempts: 1},
		})
		if err != nil {
			t.Fatal(err)
		}
		clients.Go(func() {
			defer finished.Add(1)
			batch := make([]client.Request, 1000)
			for round := range 20 {
				for j := range batch {
					batch[j] = client.Request{Limit: "daily", Key: client.Key{fmt.Sprint(i, round, j)}, Cost: 1}
				}
				for _, r := range c.Batch(t.Context(), batch) {
					fresh.add(r.Decision, r.Err)
				}
			}
		})
	}
	var greedy flood
	greedy.run(servers, perUser.name, "greedy", time.Now(), func() bool { return finished.Load() == 3 })
	clients.Wait()
	stop()
	fresh.wantAllAllowed(t, "new keys")
	known.wantAllAllowed(t, "known users")
	greedy.judgeExcess(t, "flood of new keys", perUser, 3, paused(servers), nil)
}
