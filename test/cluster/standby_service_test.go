package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

// The files standby_* test services whose replicas all have the same configuration, however many there are.

const (
	sec      = time.Second
	ms       = time.Millisecond
	podQuota = 200 // of the limit "daily"

	// settled is how long a cluster needs to demote its surplus owners.
	settled = 7 * sec
)

var standbyLimits = []jatah.Limit{
	{Name: "default", Rate: jatah.PerMinute(100)},
	{Name: "hybrid", Rate: jatah.PerMinute(100), Mode: jatah.Hybrid},
	{Name: "strict", Rate: jatah.PerMinute(100), Mode: jatah.Strict},
	{Name: "daily", Rate: jatah.PerDay(podQuota), Algorithm: jatah.FixedWindow},
}

// A pod is one process of the service.
type pod struct {
	*jatah.Node
	host int
}

// A setup changes the configuration of the i-th pod of a group. It may be nil.
type setup func(i int, cfg *jatah.Config)

// A podService runs pods on a network in which a round trip takes 1 ms, behind a load balancer.
type podService struct {
	*testnode.Cluster
	started []*pod

	admitted []atomic.Int64 // by customer
}

// inService runs a test of a service that has no pods yet.
func inService(t *testing.T, test func(*podService)) {
	withNetwork(t, func(_ *testing.T, c *testnode.Cluster) {
		c.SetDelay(ms/2, ms/2)
		c.Serve() // nobody yet
		test(&podService{Cluster: c, admitted: make([]atomic.Int64, bookedCustomers)})
	})
}

// launch starts n pods within a tick, which find the others as through a headless Service. They get no requests yet.
func (s *podService) launch(n int, with setup) []*pod {
	hosts, pods := s.NewHosts(n), make([]*pod, n)
	join := testnode.AddrsOf(append(s.Serving(), hosts...)...)
	testnode.Concurrently(n, func(i int) {
		cfg := testnode.Config{Node: fmt.Sprint("n", hosts[i]-1), Join: join}
		if with != nil {
			with(i, &cfg.Config)
		}
		time.Sleep(time.Duration(i) * 37_100 * time.Microsecond % (100 * ms)) // so that they do not tick in step
		node, err := s.TryEmbed(hosts[i], cfg)
		expect.Is(s.T, "Start", err, nil)
		pods[i] = &pod{node, hosts[i]}
	})
	if s.T.Failed() {
		s.T.FailNow()
	}
	s.started = append(s.started, pods...)
	return pods
}

// add starts n pods, and sends them requests as soon as all are ready.
func (s *podService) add(n int, with setup) []*pod {
	pods := s.launch(n, with)
	for _, p := range pods {
		for _, l := range standbyLimits {
			p.MustDefine(l)
		}
	}
	for _, p := range pods {
		for p.Ready() != nil {
			time.Sleep(50 * ms)
		}
	}
	s.Serve(podHosts(pods)...)
	return pods
}

// start adds n pods at once, and lets the cluster settle.
func (s *podService) start(n int, with setup) []*pod {
	defer time.Sleep(settled)
	return s.add(n, with)
}

// grow is like start, but adds one pod after the other, so that their ages differ.
func (s *podService) grow(n int, with setup) []*pod {
	for i := range n {
		s.add(1, func(_ int, cfg *jatah.Config) {
			if with != nil {
				with(i, cfg)
			}
		})
		time.Sleep(300 * ms)
	}
	time.Sleep(settled)
	return s.pods()
}

// pods returns those that get requests, oldest first.
func (s *podService) pods() []*pod {
	return convert.All(s.Serving(), func(host int) *pod { return s.started[host-1] })
}

func podHosts(pods []*pod) []int { return convert.All(pods, func(p *pod) int { return p.host }) }

// stop closes pods in good order, spread evenly over some time.
func (s *podService) stop(within time.Duration, pods ...*pod) {
	s.StopTogether(within/time.Duration(len(pods)), podHosts(pods)...)
}

// kill ends processes, whose hosts then refuse connections.
func (s *podService) kill(pods ...*pod) {
	for _, p := range pods {
		s.Crash(p.host)
	}
}

// killHosts ends processes with their hosts, so that nothing proves them dead.
func (s *podService) killHosts(pods ...*pod) { s.PowerOff(podHosts(pods)...) }

// deploy replaces all pods in random order, and surge of them at a time.
func (s *podService) deploy(surge int) {
	old := s.Serving()
	rand.New(rand.NewPCG(3, 4)).Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
	s.Deploy(testnode.Rollout{Old: old, Surge: surge, Overlap: 5 * sec,
		Start: func(wave []int) { s.add(len(wave), nil) },
		Stop:  func(wave []int) { s.StopTogether(sec/time.Duration(len(wave)), wave...) },
	})
}

func (p *pod) partitions() int {
	members := p.Inspect().Info().Members
	return members[slices.IndexFunc(members, func(m inspect.MemberInfo) bool { return m.Self })].Partitions
}

func (s *podService) owners() []*pod {
	return slices.DeleteFunc(s.pods(), func(p *pod) bool { return p.partitions() == 0 })
}

func (s *podService) expectFewOwners() {
	s.T.Helper()
	if n := len(s.owners()); n < 2 || n > 5 {
		s.T.Fatalf("%d of %d pods own keys, want 2 to 5", n, len(s.pods()))
	}
}

// movesDuring returns how often the average key changes its owner while f runs.
func (s *podService) movesDuring(f func()) float64 {
	handoffs := func() (n uint64) {
		for _, p := range s.started {
			n += testnode.Internal(p.Node).Engine().Stats().HandoffsOut
		}
		return n
	}
	before := handoffs()
	f()
	return float64(handoffs()-before) / ring.DefaultPartitions
}

// take sends a request to any pod.
func (s *podService) take(limit string, key any, cost int64) jatah.Decision {
	return s.TakeAnywhere(limit, fmt.Sprint(key), cost)
}

func sleep(d time.Duration) func() { return func() { time.Sleep(d) } }
