package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/scale"
	"github.com/jatah-io/jatah/test/kit/testlog"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// fleet is the recommended setup: servers on the first hosts, and instances whose code defines the limits.
type fleet struct {
	*testnode.Cluster
	t     *testing.T
	log   testlog.Log     // of all nodes
	cfg   testnode.Config // of the servers
	hosts int
}

// instance is one process of a service. Its Limiter is that of its first limit.
type instance struct {
	*jatah.Limiter
	node *jatah.Node
	host int
}

// withFleet runs a test in a bubble, beside cfg.Expect servers, or three.
func withFleet(t *testing.T, cfg testnode.Config, test func(t *testing.T, f *fleet)) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if cfg.Expect == 0 {
			cfg.Expect = 3
		}
		f := &fleet{Cluster: testnode.NewCluster(t, scale.FirstSeed()), t: t, cfg: cfg, hosts: cfg.Expect}
		f.cfg.Join, f.cfg.Logger = testnode.Addrs(cfg.Expect), f.log.Logger()
		f.SetConditions(simnet.Conditions{DelayMin: time.Millisecond / 4, DelayMax: time.Millisecond / 2})
		f.startServers()
		test(t, f)
	})
}

func (f *fleet) servers() []*jatah.Node { return f.Nodes()[:f.cfg.Expect] }

func (f *fleet) startServers() {
	for host := 1; host <= f.cfg.Expect; host++ {
		f.Open(host, f.cfg)
	}
	testnode.WaitReady(f.t, f.servers()...)
	time.Sleep(2 * time.Second)
}

func (f *fleet) crashServers() {
	for host := 1; host <= f.cfg.Expect; host++ {
		<-f.Crash(host)
	}
}

// launch starts an instance, and returns as soon as it has defined its limits. List a parent after its child.
func (f *fleet) launch(limits ...jatah.Limit) instance {
	in := f.launchConfigured()
	for _, l := range slices.Backward(limits) {
		in.Limiter = mustDefine(f.t, in.node, l)
	}
	return in
}

// launchConfigured starts an instance with these limits in its file. Its Limiter is that of "api".
func (f *fleet) launchConfigured(limits ...jatah.Limit) instance {
	f.hosts++
	node := f.Start(f.hosts, testnode.Config{Servers: f.cfg.Join, Logger: f.cfg.Logger, Limits: limits})
	api, _ := node.Lookup("api")
	return instance{api, node, f.hosts}
}

// deploy launches instances, and lets them settle.
func (f *fleet) deploy(count int, limits ...jatah.Limit) (service []instance) {
	for range count {
		service = append(service, f.launch(limits...))
	}
	time.Sleep(2 * time.Second)
	return service
}

func (f *fleet) stop(instances ...instance) {
	for _, in := range instances {
		expect.Is(f.t, "Close", in.node.Close(), nil)
	}
}

func (f *fleet) isolate(instances ...instance) {
	for _, in := range instances {
		f.Net.Isolate(testnode.Addr(in.host))
	}
}

func (f *fleet) publish(l jatah.Limit) {
	_, err := f.Node(1).Publish(f.t.Context(), l)
	expect.Is(f.t, "Publish", err, nil)
}

// wantRate checks the count of the rate that each server has for "api". 0 means that it has no such limit.
func (f *fleet) wantRate(when string, want int64) {
	f.t.Helper()
	for _, server := range f.servers() {
		var got int64
		if l, ok := server.Lookup("api"); ok {
			got = l.Limit().Rate.Count
		}
		expect.Equal(f.t, when+", the rate at "+server.Name(), got, want)
	}
}

type tally struct{ admitted, denied, waited, byFallback int }

// newUsers is the key with which send makes each request for another user.
const newUsers = ""

// send makes requests at a fixed interval, to the instances in turn.
func (f *fleet) send(to []instance, key string, requests int, interval time.Duration) (n tally) {
	next := time.Now()
	for i := range requests {
		user, began := key, time.Now()
		if key == newUsers {
			user = fmt.Sprint("user", began.UnixNano())
		}
		d := to[i%len(to)].Take(f.t.Context(), user, 1)
		if d.OK {
			n.admitted++
		} else {
			n.denied++
		}
		if time.Since(began) > 0 {
			n.waited++
		}
		if limittest.IsFallback(d.Source) {
			n.byFallback++
		}
		next = next.Add(interval)
		time.Sleep(time.Until(next))
	}
	return n
}

// flood returns how many of 120 requests to each instance pass.
func (f *fleet) flood(to []instance, key string) int { return f.send(to, key, 120*len(to), 0).admitted }

func perMinute(n int64) jatah.Limit { return jatah.Limit{Name: "api", Rate: jatah.PerMinute(n)} }
