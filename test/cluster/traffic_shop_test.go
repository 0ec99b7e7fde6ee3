package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/scale"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// This file has the application and the users of traffic_balancer_test.go and traffic_moving_test.go.

var shopLimits = []jatah.Limit{
	{Name: "api", Rate: jatah.PerMinute(100), Mode: jatah.Hybrid},
	{Name: "exact", Rate: jatah.PerMinute(100)},
	{Name: "daily", Rate: jatah.PerDay(10000), Algorithm: jatah.FixedWindow},
	{Name: "local-daily", Rate: jatah.PerDay(10000), Algorithm: jatah.FixedWindow, Mode: jatah.Hybrid},
	{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1},
}

var shopNetwork = simnet.Conditions{DelayMin: 250 * time.Microsecond, DelayMax: 500 * time.Microsecond}

// probeInterval is how late the balancer notices that a server has become ready or has crashed.
const probeInterval = 2 * time.Second

// A shop is an application that reaches its servers, the hosts 1 to 3, only through a load balancer.
type shop struct {
	*testnode.Cluster
	t        *testing.T
	balancer *testnode.Balancer
	secret   []byte   // for the nodes that start from now on
	quotas   []string // the limits whose usage is checked
	random   *rand.Rand

	mu       sync.Mutex
	serving  []int // the hosts that get requests
	admitted map[quotaKey]int64
}

type quotaKey struct{ limit, key string }

func newShop(t *testing.T, affinity bool) *shop {
	seed := scale.FirstSeed()
	c := testnode.NewCluster(t, seed)
	c.SetConditions(shopNetwork)
	return &shop{Cluster: c, t: t, balancer: c.NewBalancer(seed, affinity), secret: limittest.Secret('o'),
		quotas: []string{"daily"}, random: rand.New(rand.NewPCG(seed, 3)), admitted: map[quotaKey]int64{}}
}

func shopInstances() int { return scale.Pick(6, 10) }

// inShop runs a story in virtual time, with three servers and with instances from host 4 on.
func inShop(t *testing.T, affinity bool, story func(*shop)) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, affinity)
		s.startServers(testnode.Addrs(3), 1, 2, 3)
		for i := range shopInstances() {
			s.serve(4+i, s.instanceConfig(4+i))
			time.Sleep(37 * time.Millisecond) // so that the nodes do not tick together
		}
		time.Sleep(5 * time.Second) // the instances replace spliced streams by direct ones
		story(s)
	})
}

// startServers returns when the balancer lists the servers. They own keys before that.
func (s *shop) startServers(join []string, hosts ...int) {
	var started []*jatah.Node
	for _, host := range hosts {
		started = append(started, s.Open(host, s.statefulConfig(join)))
		time.Sleep(37 * time.Millisecond)
	}
	testnode.WaitReady(s.t, started...)
	time.Sleep(probeInterval)
	s.balancer.Add(hosts...)
}

func (s *shop) statefulConfig(join []string) testnode.Config {
	return testnode.Config{Join: join, Expect: 3, Secret: s.secret, Limits: shopLimits}
}

func (s *shop) instanceConfig(host int) testnode.Config {
	return testnode.Config{Servers: []string{testnode.BalancerAddr}, Secret: s.secret,
		Transport: s.balancer.Transport(host)}
}

// serve starts a node, which gets requests as soon as it is ready.
func (s *shop) serve(host int, cfg testnode.Config) {
	s.Start(host, cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = append(s.serving, host)
}

func (s *shop) stopServing(host int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = slices.DeleteFunc(s.serving, func(h int) bool { return h == host })
}

// stop shuts a node down in good order.
func (s *shop) stop(host int) {
	s.balancer.Remove(host)
	s.stopServing(host)
	time.Sleep(longestTakeInChange) // its requests end
	expect.Is(s.t, "Close", s.Node(host).Close(), nil)
}

func (s *shop) kill(host int) {
	s.stopServing(host)
	s.Crash(host)
	time.AfterFunc(probeInterval, func() { s.balancer.Remove(host) })
}

func (s *shop) at(host int, limit string) *jatah.Limiter {
	l, _ := s.Node(host).Lookup(limit)
	return l
}

// shopTally counts the takes of a period. It is guarded by shop.mu.
type shopTally struct {
	takes, byFallback, denied int
	ofAPI, waited             int // the takes of "api", and those of them that were not local
}

// during sends 50 requests a second for each instance while event runs. All are within their limits, so none may be
// denied. It returns the percentage of "api" that has waited, and that of all takes that the fallback has decided.
func (s *shop) during(name string, event func()) (waited, byFallback float64) {
	s.t.Helper()
	var calls sync.WaitGroup
	var done atomic.Bool
	var got shopTally
	calls.Go(func() {
		for ; !done.Load() && s.t.Context().Err() == nil; time.Sleep(20 * time.Millisecond / time.Duration(shopInstances())) {
			host, limit, key := s.nextRequest()
			calls.Go(func() { s.take(host, limit, key, &got) })
		}
	})
	event()
	done.Store(true)
	calls.Wait()
	waited, byFallback = 100*float64(got.waited)/float64(got.ofAPI), 100*float64(got.byFallback)/float64(got.takes)
	s.t.Logf("%s: %.2f%% waited, %.2f%% by fallback", name, waited, byFallback)
	expect.Equal(s.t, name+": takes denied", got.denied, 0)
	return waited, byFallback
}

// nextRequest gives a tenth of the requests to each quota, and the rest to "api".
func (s *shop) nextRequest() (host int, limit, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	host = s.serving[s.random.IntN(len(s.serving))]
	if i := s.random.IntN(10); i < len(s.quotas) {
		return host, s.quotas[i], fmt.Sprint("user", s.random.IntN(300))
	}
	return host, "api", fmt.Sprint("user", s.random.IntN(100_000))
}

func (s *shop) take(host int, limit, key string, tally *shopTally) {
	began := time.Now()
	d := s.at(host, limit).Take(context.Background(), key, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	tally.takes++
	if limittest.IsFallback(d.Source) {
		tally.byFallback++
	}
	if !d.OK && slices.Contains(s.serving, host) { // nobody gets the answer of a killed process
		tally.denied++
	}
	if limit == "api" {
		tally.ofAPI++
		if time.Since(began) > 0 {
			tally.waited++
		}
	} else if d.OK {
		s.admitted[quotaKey{limit, key}]++
	}
}

// wantLocalAgain checks that the last event has left nothing behind.
func (s *shop) wantLocalAgain() {
	s.t.Helper()
	waited, byFallback := s.during("afterwards", func() { time.Sleep(time.Second) })
	expect.InRange(s.t, "percent that waited afterwards", waited, 0, 0.5)
	expect.Equal(s.t, "percent by fallback afterwards", byFallback, 0)
}

// miscounted returns how many tokens of the quotas the owners have lost or counted twice.
func (s *shop) miscounted() (tokens int) {
	time.Sleep(time.Second) // the last usage reaches the owners
	for k, admitted := range s.admitted {
		spent := limittest.Peek(s.t, s.at(s.serving[0], k.limit), k.key).Spent
		tokens += int(max(admitted-spent, spent-admitted))
	}
	return tokens
}
