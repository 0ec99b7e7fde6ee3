package cluster_test

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

// pageLimits all let a page load of 10 requests pass every 2 s.
var pageLimits = []jatah.Limit{
	{Name: "bucket", Rate: jatah.PerSecond(10), Burst: 20},
	{Name: "strict", Rate: jatah.PerSecond(10), Burst: 20, Mode: jatah.Strict},
	{Name: "window", Rate: jatah.PerSecond(20), Algorithm: jatah.FixedWindow},
	{Name: "child", Rate: jatah.PerSecond(10), Burst: 20, Parent: "parent"},
}

const (
	stallQuota = 100
	pageGap    = 2 * time.Second
)

// One host stalls again and again, for up to a second. The other nodes deny no page load, and decide within 100 ms.
// A greedy user of a quota gets no more than the acting owners may add, and is charged all of it.
func TestAStallingHostDeniesNobody(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	stalls := scale.Night([]time.Duration{200, 1000}, []time.Duration{100, 450, 700, 1000})
	for _, size := range scale.NightRows(1, 5, 2, 3, 9, 30) {
		for _, isLeader := range scale.NightRows(1, true, false) {
			t.Run(fmt.Sprintf("%d nodes, leader %v", size, isLeader), func(t *testing.T) {
				simulate(t, func(t *testing.T) { playStalls(t, size, isLeader, stalls) })
			})
		}
	}
}

func playStalls(t *testing.T, size int, isLeader bool, stalls []time.Duration) {
	c := testnode.StartCluster(t, size, testnode.Config{Limits: append(slices.Clone(pageLimits),
		jatah.Limit{Name: "parent", Rate: jatah.PerSecond(1000)},
		jatah.Limit{Name: "quota", Rate: jatah.Per(stallQuota, 365*24*time.Hour)})})
	c.SetDelay(250*time.Microsecond, 500*time.Microsecond)
	var names []string
	for _, n := range c.Nodes() {
		names = append(names, n.Name())
	}
	placed, err := ring.New(testnode.Internal(c.Node(1)).Engine().Ring(), names)
	must(t, err)
	for round, stall := range stalls {
		time.Sleep(pageGap)
		nodes := c.Nodes()
		leader := nodes[0].Inspect().Info().Leader
		i := slices.IndexFunc(nodes, func(n *jatah.Node) bool { return (n.Name() == leader) == isLeader })
		slow := nodes[i].Name()
		others := slices.Delete(nodes, i, i+1)
		stall *= time.Millisecond
		greedy := keyOwnedBy(placed, others[0], "quota", fmt.Sprint("greedy", round), slow)
		fillPartition(t, others[0], greedy)

		var users sync.WaitGroup
		var passed atomic.Int64
		for at := time.Duration(0); at < stall+time.Second; at += 40 * time.Millisecond {
			n := others[int(at/(40*time.Millisecond))%len(others)]
			users.Go(func() {
				time.Sleep(at)
				for _, l := range pageLimits {
					key := fmt.Sprint(round, "-", at)
					loadPage(t, &users, n, l.Name, key)
					loadPage(t, &users, n, l.Name, keyOwnedBy(placed, n, l.Name, key, slow))
				}
				passed.Add(int64(testnode.RouteTo(t, limittest.Resolve(n, "quota")).Send(greedy, 30, 0).Allowed()))
			})
		}
		c.Net.Pause(testnode.Addr(i + 1))
		time.Sleep(stall)
		c.Net.Resume(testnode.Addr(i + 1))
		users.Wait()

		time.Sleep(time.Second)
		quota, _ := others[0].Lookup("quota")
		got := passed.Load()
		expect.InRange(t, fmt.Sprint("passed in a stall of ", stall), got, stallQuota, 2*stallQuota)
		expect.Equal(t, fmt.Sprint("charged after a stall of ", stall), limittest.Peek(t, quota, greedy).Spent, got)
		for user := range 100 {
			if d := quota.Take(t.Context(), fmt.Sprint("new", round, "-", user), stallQuota); !d.OK {
				t.Fatalf("a new user after a stall of %v: got %v, want the whole quota", stall, d)
			}
		}
	}
}

// fillPartition adds many quotas to the partition of a key. Requests wait longer when such a partition moves in a
// deployment. They must not when a stall moves it.
func fillPartition(t *testing.T, n *jatah.Node, key string) {
	quota, _ := n.Lookup("quota")
	partition := limittest.PartitionOf(n, "quota", key)
	for i, keys := 0, 0; keys < 300; i++ {
		other := key + "-neighbor-" + strconv.Itoa(i)
		if limittest.PartitionOf(n, "quota", other) == partition {
			quota.Take(t.Context(), other, 1)
			keys++
		}
	}
}

// keyOwnedBy returns a key that begins with prefix, and that the ring of n's cluster gives to a node.
func keyOwnedBy(r *ring.Ring, n *jatah.Node, limit, prefix, node string) string {
	for i := 0; ; i++ {
		key := fmt.Sprint(prefix, "-", i)
		if owner, _ := r.Owner(limittest.PartitionOf(n, limit, key)); owner == node {
			return key
		}
	}
}

// loadPage sends ten requests of one user at once.
func loadPage(t *testing.T, users *sync.WaitGroup, n *jatah.Node, limit, key string) {
	l, _ := n.Lookup(limit)
	for range 10 {
		users.Go(func() {
			began := time.Now()
			d := l.Take(t.Context(), key, 1)
			if took := time.Since(began); !d.OK || took > 100*time.Millisecond {
				t.Errorf("%s of %s at %s: %v, by %v after %v", key, limit, n.Name(), d, d.Source, took)
			}
		})
	}
}
