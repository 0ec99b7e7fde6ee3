package process

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// keyOf finds a key that the named node owns.
func (s *server) keyOf(limit, node string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); s.owner(s.t, limit, key) == node {
			return key
		}
	}
}

// client asks only this node.
func (s *server) client() *client.Client {
	c, err := client.New(client.Config{Addrs: []string{s.http}, HTTP: s.web, Timeout: patience})
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

// The client of a killed node works on, so its permit must stay held. The killed node owns one of the two keys.
func TestAPermitOverHTTPOutlivesItsNode(t *testing.T) {
	besideOthers(t)
	nodes := startCluster(t, 3, "--limit", "jobs=algorithm=concurrency,max=1,ttl=10m,fallback=wait")
	victim, survivor := nodes[0].client(), nodes[1].client()
	acquire := func(c *client.Client, key string) (p *client.Permit) {
		wait(t, "a decision about "+key, func() bool {
			var d client.Decision
			p, d = c.Limiter("jobs").Acquire(t.Context(), client.Key{key}, 0)
			return d.Err == nil
		})
		return p
	}
	// A permit whose answer came too late is given back a moment later.
	obtain := func(c *client.Client, key string) (p *client.Permit) {
		wait(t, "a permit of "+key, func() bool {
			p = acquire(c, key)
			return p != nil
		})
		return p
	}
	held := make(map[string]string)
	for _, owner := range []string{"n1", "n3"} {
		key := nodes[0].keyOf("jobs", owner)
		held[key] = obtain(victim, key).ID()
	}

	nodes[0].kill()
	for _, s := range nodes[1:] {
		s.waitTable(2)
		wait(t, "the death being known", func() bool { return !slices.Contains(s.members("alive"), "n1") })
	}
	for key, id := range held {
		if acquire(survivor, key) != nil {
			t.Fatalf("key %s got a second permit, and max is 1", key)
		}
		if err := survivor.Limiter("jobs").Permit(client.Key{key}, id).Release(t.Context()); err != nil {
			t.Fatalf("releasing the permit of %s at another node: %v", key, err)
		}
		obtain(survivor, key)
	}
}

// With fallback wait, an owner answers only when its backup has the record.
func TestWithWaitAKilledOwnerLetsNothingThroughTwice(t *testing.T) {
	besideOthers(t)
	const quota, clientsPerNode = 1000, 2
	nodes := startCluster(t, 3, "--limit", fmt.Sprintf("quota=1/d,burst=%d,fallback=wait", quota))
	key := nodes[0].keyOf("quota", "n1")
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()

	var admitted, unanswered atomic.Int64
	var clients sync.WaitGroup
	for _, s := range slices.Repeat(nodes, clientsPerNode) {
		clients.Go(func() {
			for ctx.Err() == nil {
				switch d, err := s.request(s.web, "quota", key); {
				case err != nil:
					unanswered.Add(1)
					s = nodes[1]
					time.Sleep(100 * time.Millisecond)
				case !d.OK:
					return
				case admitted.Add(1) == quota/2:
					nodes[0].kill()
				}
			}
			t.Error("the quota was never used up")
		})
	}
	clients.Wait()
	// A request without an answer may have been charged. So may the first attempt of a request that a survivor sent
	// again to the next owner, and each client of a survivor has one request in flight at the crash.
	const resent = 2 * clientsPerNode
	if got, lost := admitted.Load(), unanswered.Load(); got > quota || got+lost+resent < quota {
		t.Errorf("%d requests passed and %d got no decision, of a quota of %d", got, lost, quota)
	}
}

// The table drops a killed member before it has missed three heartbeats. Requests must still stop waiting for it.
func TestNoRequestWaitsOutALongTimeoutForAKilledOwner(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	nodes := startCluster(t, 3, "--forward-timeout", "1m", "--limit", "api=1000/d")
	key := nodes[0].keyOf("api", "n3")
	nodes[2].kill()
	// The network itself gives up after 30 s.
	if d, err := nodes[0].request(&http.Client{Timeout: 20 * time.Second}, "api", key); err != nil || !d.OK {
		t.Errorf("got %+v, %v, want OK", d, err)
	}
}
