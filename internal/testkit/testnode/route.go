package testnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/convert"
)

// Serve gives hosts their part of the users' requests, until their nodes end or the hosts are withdrawn.
// Before its first call, all hosts that run serve.
func (c *Cluster) Serve(hosts ...int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serving = append(append([]int{}, c.serving...), hosts...)
}

// Withdraw undoes [Cluster.Serve] for a host.
func (c *Cluster) Withdraw(host int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.withdraw(host)
}

func (c *Cluster) withdraw(host int) {
	c.serving = slices.DeleteFunc(c.serving, func(other int) bool { return other == host })
}

// Serving returns the hosts that serve, the oldest first.
func (c *Cluster) Serving() []int {
	c.mu.Lock()
	hosts := slices.Clone(c.serving)
	c.mu.Unlock()
	if hosts == nil {
		return c.Hosts()
	}
	return hosts
}

// Replicas returns the nodes of the hosts that serve.
func (c *Cluster) Replicas() []*jatah.Node { return convert.All(c.Serving(), c.Node) }

// Pick returns a random host that serves.
func (c *Cluster) Pick() int {
	hosts := c.Serving()
	return hosts[c.Random.IntN(len(hosts))]
}

// Limiter returns a limit at a host.
func (c *Cluster) Limiter(host int, limit string) *jatah.Limiter {
	l, _ := c.Node(host).Lookup(limit)
	return l
}

// At returns a limit at the serving host whose turn it is, counted in a circle from 0.
func (c *Cluster) At(turn int, limit string) *jatah.Limiter {
	hosts := c.Serving()
	return c.Limiter(hosts[turn%len(hosts)], limit)
}

// Take sends a request to a host.
func (c *Cluster) Take(host int, limit, key string, cost int64) jatah.Decision {
	return c.Limiter(host, limit).Take(c.T.Context(), key, cost)
}

// TakeAnywhere sends a request to a random one of the hosts given to [Cluster.Serve]. [Cluster.Stop] waits for it.
func (c *Cluster) TakeAnywhere(limit, key string, cost int64) jatah.Decision {
	c.mu.Lock()
	host := c.serving[c.Random.IntN(len(c.serving))]
	p := c.hosts[host]
	p.requests.Add(1)
	c.mu.Unlock()
	defer p.requests.Done()
	return c.Take(host, limit, key, cost)
}

// A Route is one limit at several nodes, which get requests in turn.
type Route struct {
	Limiters []*jatah.Limiter

	tb   testing.TB
	cost int64 // of Send and Spray
}

// RouteTo returns a route to the limiters.
func RouteTo(tb testing.TB, limiters ...*jatah.Limiter) Route { return Route{limiters, tb, 1} }

// Route returns a route to a limit at the hosts. The default is those that serve now.
func (c *Cluster) Route(limit string, hosts ...int) Route {
	if len(hosts) == 0 {
		hosts = c.Serving()
	}
	return RouteTo(c.T, convert.All(hosts, func(host int) *jatah.Limiter { return c.Limiter(host, limit) })...)
}

// With returns the route under a quota that comes with each request.
func (r Route) With(quota jatah.Quota) Route {
	r.tb.Helper()
	r.Limiters = convert.All(r.Limiters, func(l *jatah.Limiter) *jatah.Limiter {
		l, err := l.With(quota)
		if err != nil {
			r.tb.Fatal(err)
		}
		return l
	})
	return r
}

// Costing returns a route on which each request of Send and Spray has this cost, instead of 1.
func (r Route) Costing(cost int64) Route {
	r.cost = cost
	return r
}

// Take sends a request to the node whose turn it is.
func (r Route) Take(turn int, key string, cost int64) jatah.Decision {
	return r.Limiters[turn%len(r.Limiters)].Take(r.tb.Context(), key, cost)
}

// Send makes n requests as [Send] does. A verb in the key stands for the number of the request, as in "user%d".
func (r Route) Send(key string, n int, gap time.Duration) Calls { return Send(n, gap, r.request(key)) }

// Spray is like [Route.Send], but makes the requests as [Spray] does.
func (r Route) Spray(key string, n int, gap time.Duration) Calls {
	return Spray(n, gap, r.request(key))
}

func (r Route) request(key string) func(i int) jatah.Decision {
	if strings.Contains(key, "%") {
		return func(i int) jatah.Decision { return r.Take(i, fmt.Sprintf(key, i), r.cost) }
	}
	return func(i int) jatah.Decision { return r.Take(i, key, r.cost) }
}
