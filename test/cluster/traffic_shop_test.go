package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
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
	balancer *testnode.Balancer
	secret   []byte   // for the nodes that start from now on
	quotas   []string // the limits whose usage is checked

	mu       sync.Mutex
	admitted map[quotaKey]int64
}

type quotaKey struct{ limit, key string }

func newShop(t *testing.T, affinity bool) *shop {
	seed := scale.FirstSeed()
	c := testnode.NewCluster(t, seed)
	c.SetConditions(shopNetwork)
	c.Random = testnode.NewRandom(seed, 3)
	return &shop{Cluster: c, balancer: c.NewBalancer(seed, affinity), secret: limittest.Secret('o'),
		quotas: []string{"daily"}, admitted: map[quotaKey]int64{}}
}

func shopInstances() int { return scale.Pick(6, 10) }

// inShop runs a story in virtual time, with three servers and with instances from host 4 on.
func inShop(t *testing.T, affinity bool, story func(*shop)) {
	scale.SkipIfShort(t)
	simulate(t, func(t *testing.T) {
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
	s.Gap = 37 * time.Millisecond
	s.StartAll(s.statefulConfig(join), hosts...)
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
	s.Serve(host)
}

// stop shuts a node down in good order.
func (s *shop) stop(host int) {
	s.balancer.Remove(host)
	s.Withdraw(host)
	time.Sleep(longestTakeInChange) // its requests end
	s.Stop(host)
}

func (s *shop) kill(host int) {
	s.Crash(host)
	time.AfterFunc(probeInterval, func() { s.balancer.Remove(host) })
}

// during sends 50 requests a second for each instance while event runs. All are within their limits, so none may be
// denied. It returns the percentage of "api" that has waited, and that of all takes that the fallback has decided.
func (s *shop) during(name string, event func()) (waited, byFallback float64) {
	s.T.Helper()
	var ofAPI, ofQuotas testnode.Load
	stop := s.Arrive(func() (func(), time.Duration) {
		host, gap := s.Pick(), 20*time.Millisecond/time.Duration(shopInstances())
		load, limit, users := &ofAPI, "api", 100_000
		if i := s.Random.IntN(10); i < len(s.quotas) { // each quota gets a tenth of the requests
			load, limit, users = &ofQuotas, s.quotas[i], 300
		}
		key := fmt.Sprint("user", s.Random.IntN(users))
		return func() { load.Do(func() jatah.Decision { return s.take(host, limit, key) }) }, gap
	})
	event()
	stop()
	api := ofAPI.Flush()
	all := append(ofQuotas.Flush(), api...)
	waited, byFallback = api.Percent(api.Waited()), all.Percent(all.ByFallback())
	s.T.Logf("%s: %.2f%% waited, %.2f%% by fallback", name, waited, byFallback)
	return waited, byFallback
}

func (s *shop) take(host int, limit, key string) jatah.Decision {
	d := s.Limiter(host, limit).Take(context.Background(), key, 1)
	if !d.OK && slices.Contains(s.Serving(), host) { // nobody gets the answer of a killed process
		s.T.Errorf("%s of %s at host %d: got %v, want allowed", key, limit, host, d)
	}
	if d.OK && limit != "api" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.admitted[quotaKey{limit, key}]++
	}
	return d
}

// wantLocalAgain checks that the last event has left nothing behind.
func (s *shop) wantLocalAgain() {
	s.T.Helper()
	waited, byFallback := s.during("afterwards", func() { time.Sleep(time.Second) })
	expect.InRange(s.T, "percent that waited afterwards", waited, 0, 0.5)
	expect.Equal(s.T, "percent by fallback afterwards", byFallback, 0)
}

// miscounted returns how many tokens of the quotas the owners have lost or counted twice.
func (s *shop) miscounted() (tokens int) {
	time.Sleep(time.Second) // the last usage reaches the owners
	for k, admitted := range s.admitted {
		spent := limittest.Peek(s.T, s.Limiter(s.Serving()[0], k.limit), k.key).Spent
		tokens += int(max(admitted-spent, spent-admitted))
	}
	return tokens
}
