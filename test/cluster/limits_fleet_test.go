package cluster_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// fleet is the recommended setup: servers on the first hosts, and instances whose code defines the limits.
type fleet struct {
	*testnode.Cluster
	log testlog.Log     // of all nodes
	cfg testnode.Config // of the servers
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
	simulate(t, func(t *testing.T) {
		cfg.Expect = cmp.Or(cfg.Expect, 3)
		f := &fleet{Cluster: testnode.NewCluster(t, scale.FirstSeed()), cfg: cfg}
		f.cfg.Join, f.cfg.Logger = testnode.Addrs(cfg.Expect), f.log.Logger()
		f.SetDelay(time.Millisecond/4, time.Millisecond/2)
		f.startServers()
		test(t, f)
	})
}

func (f *fleet) serverHosts() []int { return testnode.Hosts(1, f.cfg.Expect) }

func (f *fleet) servers() []*jatah.Node { return convert.All(f.serverHosts(), f.Node) }

func (f *fleet) startServers() {
	f.StartAll(f.cfg, f.serverHosts()...)
	time.Sleep(2 * time.Second)
}

func (f *fleet) crashServers() { f.Kill(f.serverHosts()...) }

// launch starts an instance, and returns as soon as it has defined its limits. List a parent after its child.
func (f *fleet) launch(limits ...jatah.Limit) instance {
	in := f.launchConfigured()
	for _, l := range slices.Backward(limits) {
		in.Limiter = mustDefine(f.T, in.node, l)
	}
	return in
}

// launchConfigured starts an instance with these limits in its file. Its Limiter is that of "api".
func (f *fleet) launchConfigured(limits ...jatah.Limit) instance {
	host := f.Add(1, testnode.Config{Servers: f.cfg.Join, Logger: f.cfg.Logger, Limits: limits})[0]
	return instance{f.Limiter(host, "api"), f.Node(host), host}
}

// deploy launches instances, and lets them settle.
func (f *fleet) deploy(count int, limits ...jatah.Limit) (service []instance) {
	for range count {
		service = append(service, f.launch(limits...))
	}
	time.Sleep(2 * time.Second)
	return service
}

func hostsOf(instances []instance) []int {
	return convert.All(instances, func(in instance) int { return in.host })
}

func (f *fleet) stop(instances ...instance)    { f.Stop(hostsOf(instances)...) }
func (f *fleet) isolate(instances ...instance) { f.Isolate(hostsOf(instances)...) }

func (f *fleet) publish(l jatah.Limit) { publishAt(f.T, f.Node(1), l) }

// wantRate checks the count of the rate that each server has for "api". 0 means that it has no such limit.
func (f *fleet) wantRate(when string, want int64) {
	f.T.Helper()
	for _, server := range f.servers() {
		var got int64
		if l, ok := server.Lookup("api"); ok {
			got = l.Limit().Rate.Count
		}
		expect.Equal(f.T, when+", the rate at "+server.Name(), got, want)
	}
}

// newUsers is the key with which send makes each request for another user.
const newUsers = ""

// send makes requests at a fixed interval, to the instances in turn.
func (f *fleet) send(to []instance, key string, requests int, interval time.Duration) testnode.Calls {
	var load testnode.Load
	began := time.Now()
	for i := range requests {
		user := cmp.Or(key, fmt.Sprint("user", time.Now().UnixNano()))
		load.Do(func() jatah.Decision { return to[i%len(to)].Take(f.T.Context(), user, 1) })
		time.Sleep(time.Until(began.Add(time.Duration(i+1) * interval)))
	}
	return load.Flush()
}

// flood returns how many of 120 requests to each instance pass.
func (f *fleet) flood(to []instance, key string) int {
	return f.send(to, key, 120*len(to), 0).Allowed()
}

func perMinute(n int64) jatah.Limit { return jatah.Limit{Name: "api", Rate: jatah.PerMinute(n)} }
