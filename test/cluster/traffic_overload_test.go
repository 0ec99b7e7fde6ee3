package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The longest waits that the guarantees state.
const (
	longestTake         = 300 * time.Millisecond
	longestTakeInChange = 550 * time.Millisecond
)

// Each instance gets 100 requests a second, of which 20 need an owner. Three nodes stall for 900 ms of each second, or
// cannot be reached at all. Unbounded retransmissions would send 13 times the packets of a healthy instance.
func TestSilentOwnersGetFewPackets(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	faults := map[string]func(*testbed){
		"stalling": func(b *testbed) {
			b.servers(3, b.Net.Pause)
			time.Sleep(900 * time.Millisecond)
			b.servers(3, b.Net.Resume)
			time.Sleep(100 * time.Millisecond)
		},
		"unreachable": func(b *testbed) {
			b.Isolate(1, 2, 3)
			time.Sleep(time.Second)
		},
	}
	const peers = 3 + testbedInstances // the silent ones get no users, whose own process would be stalled
	for _, shape := range scale.Rows(1, withServers, topology{peers, peers}) {
		for _, name := range scale.Rows(1, "stalling", "unreachable") {
			t.Run(fmt.Sprint(shape, ", ", name), func(t *testing.T) {
				inTestbed(t, shape, func(b *testbed) {
					api, daily := b.offer("api", 80*testbedInstances, 50000), b.offer("daily", 20*testbedInstances, 500)
					healthy := b.measureFor("healthy", 3*time.Second)
					got := b.measure(name, func() {
						for range 8 {
							faults[name](b)
						}
					})
					expect.InRange(b.T, "packets/s", got.packets, 0, 5*healthy.packets)
					expect.InRange(b.T, "median take", got.median, 0, 5*time.Millisecond)
					expect.InRange(b.T, "longest take", got.longest, 0, 250*time.Millisecond)
					b.Net.Heal()
					within := 5 * time.Second
					if name == "unreachable" { // gossip can take 8 s to settle a suspicion, and may drop a member meanwhile
						within *= 2
					}
					b.recovers(within, healthy, api, daily)
				})
			})
		}
	}
}

// nodeCapacity returns what each stateful node can receive in a second. Equal peers need more to be healthy, because
// each of them syncs with all others.
func (b *testbed) nodeCapacity() int {
	if b.stateful == b.size {
		return 100 * testbedInstances
	}
	return 70 * testbedInstances
}

// overload sends takes of a daily quota at a percentage of the capacity of all owners, until stop is called.
func (b *testbed) overload(percent int) (stop func()) {
	return b.offer("daily", b.stateful*b.nodeCapacity()*percent/100, 1000)
}

func TestAnOverloadIsShedToTheFallback(t *testing.T) {
	testnode.NeedUDP(t, "the testbed lets nothing overtake in a stream, though a tunnel reads ahead")
	scale.SkipIfSmall(t)
	t.Parallel()
	const s = time.Second
	cases := []struct {
		shape                  topology
		percent                int
		lasts, queue, recovery time.Duration
	}{
		{withServers, 150, 4 * s, 150 * time.Millisecond, 6 * s},
		{equalPeers, 150, 4 * s, 150 * time.Millisecond, 6 * s},
		{withServers, 400, 4 * s, 150 * time.Millisecond, 10 * s},
		{withServers, 150, 10 * s, s, 15 * s},
		{equalPeers, 150, 10 * s, s, 15 * s},
		{withServers, 150, 35 * s, s, 15 * s}, // longer than a request is retransmitted
	}
	for _, c := range scale.NightRows(1, cases...) {
		t.Run(fmt.Sprintf("%v, %d%% for %v", c.shape, c.percent, c.lasts), func(t *testing.T) {
			inTestbed(t, c.shape, func(b *testbed) {
				b.capacity.Store(&capacity{b.nodeCapacity(), c.queue})
				api, daily := b.offer("api", 20*testbedInstances, 50000), b.offer("daily", 10*testbedInstances, 500)
				healthy := b.measureFor("healthy", 3*time.Second)
				got := b.measure("overload", func() {
					defer b.overload(c.percent)()
					time.Sleep(c.lasts)
				})
				requests := float64(30 + b.stateful*b.nodeCapacity()*c.percent/100/testbedInstances)
				expect.InRange(b.T, "packets per request", got.packets/requests, 0, 1)
				expect.InRange(b.T, "median take", got.median, 0, 5*time.Millisecond)
				expect.InRange(b.T, "longest take", got.longest, 0, longestTake)
				b.recovers(c.recovery, healthy, api, daily)
			})
		})
	}
}

// Beside an overload, some users make calls that need several requests. The guarantees state a bound for each kind.
func TestLongerCallsHaveABoundInAnOverload(t *testing.T) {
	scale.SkipIfSmall(t)
	ctx := context.Background()
	request := func(b *testbed, host int, limit, key string) jatah.Request {
		return jatah.Request{Limiter: b.Limiter(host, limit), Key: key, Cost: 1}
	}
	calls := []struct {
		name string
		most time.Duration
		call func(b *testbed, host int, user string) (ok bool)
	}{
		{"a login that is refunded", 3 * longestTake, func(b *testbed, host int, user string) bool {
			login := b.Limiter(host, "login")
			ok := login.Take(ctx, user, 1).OK
			login.Refund(ctx, user, 1) // it fails if the owner may have applied it
			return ok
		}},
		{"a take under a parent", longestTake, func(b *testbed, host int, user string) bool {
			return b.Limiter(host, "customer").Take(ctx, user, 1).OK
		}},
		{"a take-all that is rolled back", 2 * longestTake, func(b *testbed, host int, user string) bool {
			spent := request(b, host, "login", "spent-"+user)
			spent.Cost = 30 // so every second one is denied
			return b.Node(host).TakeAll(ctx, []jatah.Request{request(b, host, "customer", user), spent}).Err == nil
		}},
		{"a batch of 100", longestTake, func(b *testbed, host int, user string) bool {
			var requests []jatah.Request
			for i := range 100 {
				requests = append(requests, request(b, host, "daily", fmt.Sprint("batch-", user, "-", i)))
			}
			ok := true
			for _, d := range b.Node(host).Batch(ctx, requests) {
				ok = ok && d.OK
			}
			return ok
		}},
	}
	inTestbed(t, withServers, func(b *testbed) {
		b.capacity.Store(&capacity{b.nodeCapacity(), 150 * time.Millisecond})
		stops := []func(){b.overload(150)}
		var mu sync.Mutex
		longest := map[string]time.Duration{}
		for i, c := range calls {
			stops = append(stops, b.arrive(scale.Pick(5, 20)+i, 30, func(host int, user string) {
				began := time.Now()
				if !c.call(b, host, user) {
					t.Errorf("%s has failed for %s", c.name, user)
				}
				mu.Lock()
				defer mu.Unlock()
				longest[c.name] = max(longest[c.name], time.Since(began))
			}))
		}
		b.measureFor("overload", scale.Pick(5*time.Second, 20*time.Second))
		for _, stop := range stops {
			stop()
		}
		for _, c := range calls {
			t.Logf("%s: longest %v", c.name, longest[c.name].Round(time.Millisecond))
			expect.InRange(b.T, c.name, longest[c.name], 0, c.most)
		}
	})
}

// A server is added, which is what an operator does about an overload. Takes wait longer while the keys move.
func TestAJoinInAnOverloadHasABound(t *testing.T) {
	testnode.NeedUDP(t, "the testbed lets nothing overtake in a stream, though a tunnel reads ahead")
	scale.SkipIfSmall(t)
	inTestbed(t, withServers, func(b *testbed) {
		b.capacity.Store(&capacity{b.nodeCapacity(), 150 * time.Millisecond})
		defer b.overload(150)()
		time.Sleep(time.Second)
		got := b.measure("join", func() {
			b.Open(b.size+1, testnode.Config{Limits: testbedLimits, Profile: "lan", Join: testnode.Addrs(1)})
			time.Sleep(scale.Pick(3*time.Second, 15*time.Second))
		})
		expect.Equal(b.T, "stateful members", len(testnode.Internal(b.Node(1)).Engine().Health().Members), 4)
		expect.InRange(b.T, "longest take", got.longest, 0, longestTakeInChange)
	})
}

// One instance gets its packets 280 ms late. A take at another one must wait neither for its allowance, nor for a
// timeout that has adapted to it.
func TestASlowInstanceDelaysNoOther(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	slowDown := func(b *testbed) {
		b.DelayTo(b.instance(0), testnode.Hosts(1, b.size), 280*time.Millisecond, 300*time.Millisecond)
	}
	// takes sends one take to a healthy instance every 30 ms, while all instances keep asking for allowances.
	takes := func(b *testbed, n int, limit string, cost int64) func() {
		return func() {
			var calls sync.WaitGroup
			for i := range n {
				calls.Go(func() { b.Take(b.instance(i), "api", fmt.Sprint("user", i), 1) })
				calls.Go(func() { b.take(b.instance(1+i%(testbedInstances-1)), limit, fmt.Sprint("key", n, i), cost) })
				time.Sleep(30 * time.Millisecond)
			}
			calls.Wait()
		}
	}
	story := func(b *testbed) {
		slowDown(b)
		expect.InRange(b.T, "longest take at first", b.measure("at first", takes(b, 200, "api", 51)).longest, 0, longestTake)
		expect.InRange(b.T, "longest take with a recall", b.measure("recalls", takes(b, 100, "api", 51)).longest, 0,
			50*time.Millisecond)
		b.Isolate(2)
		expect.InRange(b.T, "longest take in a failover", b.measure("failover", takes(b, 99, "daily", 1)).longest, 0,
			110*time.Millisecond)
	}
	t.Run("turns slow", func(t *testing.T) { inTestbed(t, withServers, story) })
	t.Run("starts slow", func(t *testing.T) { inTestbed(t, withServers, story, slowDown) })
}

// Owners that are busy with large batches of new keys deny none of them, whatever the fallback.
func TestBusyOwnersDenyNobody(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, limit := range scale.Rows(1, "exact", "daily") {
		t.Run(limit, func(t *testing.T) {
			inTestbed(t, withServers, func(b *testbed) {
				b.capacity.Store(&capacity{15000, time.Second})
				b.measure("batches", func() {
					testnode.Concurrently(3, func(i int) { b.sendBatches(b.instance(i), limit, scale.Pick(4, 20)) })
				})
			})
		})
	}
}

// sendBatches sends batches of 1,000 new keys, one after the other.
func (b *testbed) sendBatches(host int, limit string, batches int) {
	l := b.Limiter(host, limit)
	for batch := range batches {
		requests := make([]jatah.Request, 1000)
		for i := range requests {
			requests[i] = jatah.Request{Limiter: l, Key: fmt.Sprint(host, "-", batch, "-", i), Cost: 1}
		}
		began := time.Now()
		b.load.Record(began, b.Node(host).Batch(context.Background(), requests)...)
	}
}
