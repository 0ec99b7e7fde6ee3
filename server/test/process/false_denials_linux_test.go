//go:build system

package process

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/envelope"
	"github.com/jatah-io/jatah/test/kit/checker"
)

// crowdLimits are perUser under both fallbacks that admit.
var crowdLimits = []rule{perUser, {"api-share", perUser.rate, perUser.burst, perUser.mode, "share"}}

// crowd is 18 users at 50, 80 and 95 % of one of crowdLimits. Each asks the nodes in turn and skips those that are
// down. Beside them one greedy user for each node and limit asks for several times that limit.
type crowd struct {
	cluster *netnsCluster
	greedy  []*stream
	ended   atomic.Bool
	workers sync.WaitGroup

	mu      sync.Mutex
	verdict checker.Checker
	sent    int
}

func (r *netnsCluster) crowd() *crowd {
	exact, err := bucket.Compile(bucket.Spec{
		Rates: []bucket.Rate{bucket.Per(int64(perUser.rate), time.Second)}, Burst: int64(perUser.burst),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	c := &crowd{cluster: r}
	r.t.Cleanup(c.stop)
	for i := range r.nodes {
		for _, l := range crowdLimits {
			c.greedy = append(c.greedy, r.load(l, r.keyOf(l, i), pressure{3, time.Second / 8}, r.every()...))
		}
	}
	for i := range 18 {
		percent := []int{50, 80, 95}[i%3]
		limit := crowdLimits[i%len(crowdLimits)].name
		name := fmt.Sprintf("user-%d-at-%d", i, percent)
		key := c.verdict.Key(limit+" "+name, exact)
		c.workers.Go(func() { c.play(limit, name, key, i/3, 100*time.Second/time.Duration(percent*perUser.rate)) })
	}
	sleep(time.Second)
	return c
}

// play sends one user's requests at a steady pace. At most four are under way at once. So a machine that stalls
// cannot press them into a burst, and the user stays within the limit.
func (c *crowd) play(limit, name string, key *checker.Key, first int, pace time.Duration) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	slots := make(chan struct{}, 4)
	for turn := first; !c.ended.Load(); turn++ {
		<-tick.C
		slots <- struct{}{}
		c.workers.Go(func() {
			c.request(limit, name, key, turn)
			<-slots
		})
	}
}

func (c *crowd) request(limit, name string, key *checker.Key, turn int) {
	c.mu.Lock()
	sent := time.Now()
	key.Send(sent.UnixNano(), 1)
	c.sent++
	c.mu.Unlock()

	var d decision
	var err error
	var at *server
	for i := range c.cluster.nodes {
		if m := c.cluster.nodes[(turn+i)%len(c.cluster.nodes)]; !m.down.Load() {
			at = m.server()
			if d, err = at.request(c.cluster.web, limit, name); err == nil || !m.down.Load() {
				break
			}
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	switch now := time.Now().UnixNano(); {
	case d.OK:
		key.Admit(now, 1)
	case d.Source == "fallback": // how often a share runs out depends on how fast the machine fails over
		key.Excuse(1)
	default:
		where := fmt.Sprintf("%s at %s, source %q, error %v", sent.Format(time.StampMilli), at.http, d.Source, err)
		key.Deny(now, 1, d.RetryAfter, where)
	}
}

// kill kills node i. The channel tells when five seconds have passed.
func (c *crowd) kill(i int) <-chan time.Time {
	c.cluster.kill(i)
	return time.After(5 * time.Second)
}

func (c *crowd) stop() {
	c.ended.Store(true)
	c.workers.Wait()
}

// verify stops the crowd, and checks that no owner has denied a user, and that the greedy ones kept to their bounds.
func (c *crowd) verify(fault string) {
	t := c.cluster.t
	t.Helper()
	c.stop()
	for _, s := range c.greedy {
		s.verify(fault)
	}
	t.Logf("%s: %v", fault, &c.verdict)
	if n := c.sent - c.verdict.Served - c.verdict.Excused; n > 0 || c.verdict.Served == 0 {
		t.Errorf("%s: %d of %d requests within the limit were not served", fault, n, c.sent)
	}
}

// The victim is the leader, because its death costs most.
func TestNoFalseDenialsWhenANodeIsKilledForGood(t *testing.T) {
	besideOthers(t)
	r := startNetnsNodes(t, 3, crowdLimits)
	c := r.crowd()
	<-c.kill(r.leader())
	c.verify("one of three killed for good")
}

func TestNoFalseDenialsWhenEachNodeIsReplacedUnderANewName(t *testing.T) {
	besideOthers(t)
	r := startNetnsNodes(t, 3, crowdLimits)
	c := r.crowd()
	for i, m := range r.nodes {
		next := c.kill(i)
		m.name += "-new"
		r.bringBack(i, 2)
		<-next
	}
	c.verify("each of three killed and replaced")
}

func TestNoFalseDenialsWhenEachOfTwoNodesIsKilled(t *testing.T) {
	besideOthers(t)
	r := startNetnsNodes(t, 2, crowdLimits)
	c := r.crowd()
	first := r.leader()
	for _, i := range []int{1 - first, first} { // so one dies as a member, and one as the leader
		next := c.kill(i)
		sleep(time.Second)
		r.bringBack(i, 1)
		<-next
	}
	c.verify("each of two killed and back")
}

// Three clients ask for 60 000 new keys. Meanwhile 20 known users ask another limit, and two greedy users crowdLimits.
func TestNoFalseDenialsInAFloodOfNewKeys(t *testing.T) {
	needProcesses(t) // alone: the flood takes all that the machine has
	servers := startCluster(t, 3, "--limit", "daily=1000/d", "--limit", "wide=1000000/s",
		"--limit", crowdLimits[0].flag(), "--limit", crowdLimits[1].flag())
	known, stop := keepRequesting(t, servers, "wide", func(n int64) string { return fmt.Sprint("known-", n%20) })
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
					batch[j] = client.Request{Limiter: c.Limiter("daily"), Key: client.Key{fmt.Sprint(i, round, j)}, Cost: 1}
				}
				for _, r := range c.Batch(t.Context(), batch) {
					fresh.add(r, r.Err)
				}
			}
		})
	}
	greedy := make([]flood, len(crowdLimits))
	for i, l := range crowdLimits {
		clients.Go(func() {
			greedy[i].run(servers, l.name, "greedy", time.Now(), func() bool { return finished.Load() == 3 })
		})
	}
	clients.Wait()
	stop()
	fresh.wantAllAllowed(t, "new keys")
	known.wantAllAllowed(t, "known users")
	// The flood itself is a stall: an overloaded node may answer a recall too late, long before it would log a pause.
	for i, l := range crowdLimits {
		greedy[i].verifyBounds(t, "flood of new keys", l, 3, 1+paused(servers), nil)
	}
}

func TestNoFalseDenialsWhenANodeStallsRepeatedly(t *testing.T) {
	besideOthers(t)
	servers := startCluster(t, 3, slowLimits...)
	logins(t, servers, 5, true)
	newcomers(t, servers, func() {
		for i := range 10 {
			sleep(500 * time.Millisecond)
			servers[0].signal(syscall.SIGSTOP)
			sleep(envelope.Lease / time.Duration(1+i%2)) // the node keeps its lease in some stalls, and loses it in others
			servers[0].signal(syscall.SIGCONT)
		}
	}).wantAllAllowed(t, "new users with the default fallback")
	logins(t, servers, 1, false)

	// The death of a node leaves no partition unavailable, and gives nobody new logins.
	for _, s := range servers {
		s.waitTable(3)
	}
	sleep(time.Second)
	servers[1].kill()
	servers = []*server{servers[0], servers[2]}
	for i := range 60 {
		if d := servers[i%2].decided("login", fmt.Sprint("after-", i)); !d.OK {
			t.Errorf("a new user after a kill: %+v", d)
		}
	}
	logins(t, servers, 1, false)
}
