package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
)

// quota is how many tokens a user has for a day. The plan "pro" has twice as many.
// Hardly a token refills in a user's life, so a token that the cluster loses stays lost.
const quota = 1000

// dailyLimits are the limits of users. They refill so slowly that the default fallback, local, must keep to a share
// too. The first one is defined while the cluster runs.
func dailyLimits() []client.Limit {
	rate := fmt.Sprintf("%d/d", quota)
	return []client.Limit{
		{Name: "daily-late", Rate: rate},
		{Name: "daily-auto", Rate: rate},
		{Name: "daily-share", Rate: rate, Fallback: "share"},
		dailyHybrid(),
		{Name: "daily-strict", Rate: rate, Mode: "strict"},
		{Name: "daily-window", Rate: rate, Algorithm: "sliding_window"},
		{Name: "daily-plans", Rate: rate, Plans: map[string]client.Quota{"pro": {Rate: fmt.Sprintf("%d/d", 2*quota)}}},
	}
}

// dailyHybrid is the only daily limit that nodes decide locally without knowing the balance, for costs of up to 125.
func dailyHybrid() client.Limit {
	return client.Limit{Name: "daily-hybrid", Rate: fmt.Sprintf("%d/d", quota), Mode: "hybrid"}
}

// steadyRate is the rate a second and the burst of steadyLimits.
const steadyRate = 20

// steadyLimits are the limits of users who send requests continuously.
func steadyLimits() []client.Limit {
	rate := fmt.Sprintf("%d/s", steadyRate)
	return []client.Limit{
		{Name: "steady-local", Rate: rate},
		{Name: "steady-share", Rate: rate, Fallback: "share"},
		{Name: "steady-wait", Rate: rate, Fallback: "wait"},
	}
}

const day = 24 * time.Hour

// longestRefill is the longest refill time of a limit that is not a slow quota. An isolated node may use it whole.
const longestRefill = 10 * time.Minute

// exact returns the exact rule for a rate.
func exact(algorithm string, rate bucket.Rate) *bucket.Meter {
	a, err := bucket.Compile(bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{rate}})
	if err != nil {
		panic(err) // the arguments are constants of this file
	}
	return a
}

// user is one key from its first request to its last. It sends one request at a time, except in a rush.
type user struct {
	subject
	request request
	least   *bucket.Meter // of its limit, without a plan
	hybrid  bool          // the limit has mode hybrid
}

// answer is a node's decision. The source "deny" stands for 503.
type answer struct {
	span
	client.Decision
	node   int
	raised bool // the request had the plan "pro"
}

func newUser(l client.Limit, rate bucket.Rate, name string) *user {
	u := &user{request: request{Limit: l.Name, Key: client.Key{name}, Cost: 1}, least: exact(l.Algorithm, rate)}
	u.name, u.most.Meters = l.Name+" "+name, []*bucket.Meter{u.least}
	u.waits, u.hybrid = l.Fallback == "wait", l.Mode == "hybrid"
	u.whole = l.Fallback == "" && rate.Per <= longestRefill || l.Plans != nil // a new plan enlarges a share
	return u
}

// pool returns the P of docs/how-to/local-decisions.md.
func (u *user) pool() int64 {
	b := u.least.Limit()
	if u.least.Retention() > longestRefill && b > 500 {
		return max(250, b/20)
	}
	return b / 2
}

// excess returns (K-1)·c - P for mode hybrid, where c is the largest cost that a node may admit by itself.
func (u *user) excess(nodes int) int64 {
	if !u.hybrid {
		return 0
	}
	cost := int64(1)
	for _, a := range u.answers {
		if a.Cost <= u.pool()/2 {
			cost = max(cost, a.Cost)
		}
	}
	return max(0, int64(nodes-1)*cost-u.pool())
}

// users starts users that nobody has seen, until ctx ends.
func (r *run) users(ctx context.Context) {
	limits := dailyLimits()
	var all sync.WaitGroup
	defer all.Wait()
	percents := []int{50, 80, 95}
	if r.o.Soak > 0 {
		percents = []int{80} // single takes cost much CPU time
	}
	for _, l := range steadyLimits() {
		for _, percent := range percents {
			all.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					r.stay(ctx, l, percent, i)
				}
			})
		}
	}
	if r.o.Soak > 0 {
		return // Nodes must remember the usage or the denials of the other users for a day, which would hide a leak.
	}
	all.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			pair := rushLimits()[i%2*2:] // the fallbacks take turns
			all.Go(func() { r.rush(ctx, pair[0], rushRate, 1, i) })
			pause(ctx, 4*r.load.pace)
			all.Go(func() { r.rush(ctx, pair[1], smallRate, 1, i) })
			pause(ctx, 3*r.load.pace)
			all.Go(func() { r.rush(ctx, dailyHybrid(), bucket.Per(quota, day), rushCosts[i%len(rushCosts)], i) })
			pause(ctx, 3*r.load.pace)
		}
	})
	for i := 0; ctx.Err() == nil; i++ {
		all.Go(func() { r.live(ctx, limits[i%len(limits)], i) })
		pause(ctx, r.load.pace/2)
	}
}

// stay simulates a user who sends 200 requests at the given percentage of the limit. Every other user sticks to one
// node, and the rest use the nodes in turn.
func (r *run) stay(ctx context.Context, l client.Limit, percent, number int) {
	name := fmt.Sprintf("u%d-at-%d", number, percent)
	u := newUser(l, bucket.Per(steadyRate, time.Second), name)
	tick := time.NewTicker(100 * time.Second / time.Duration(percent*steadyRate))
	defer tick.Stop()
	sticky := number%2 == 0
	turn := number / 2
	for i := 0; i < 200 && ctx.Err() == nil; i++ {
		r.take(ctx, u, turn)
		if !sticky {
			turn++
		}
		<-tick.C
	}
	r.tally.add(u)
}

// habit is how a user with a daily limit behaves.
type habit struct {
	requests int
	mostCost int64
	mostGap  time.Duration // between two requests
}

func drawHabit(rng *rand.Rand) habit {
	switch rng.IntN(10) {
	case 0, 1, 2: // these come back, and stay within the limit
		return habit{requests: 4, mostCost: quota / 4, mostGap: 8 * time.Second}
	case 3: // these request several times the limit
		return habit{requests: 16, mostCost: quota / 3, mostGap: 500 * time.Millisecond}
	default: // most users come once
		return habit{requests: 1, mostCost: quota, mostGap: time.Millisecond}
	}
}

// live plays one user. Each request has another cost and goes to any node that is ready.
func (r *run) live(ctx context.Context, l client.Limit, number int) {
	rng := rand.New(rand.NewPCG(r.o.Seed, uint64(number)))
	h := drawHabit(rng)
	most := h.mostCost
	u := newUser(l, bucket.Per(quota, day), fmt.Sprintf("u%d", number))
	for i := 0; i < h.requests && ctx.Err() == nil; i++ {
		if l.Plans != nil && i == 2 {
			u.request.Plan = "pro"
			most *= 2
			u.most.Meters = []*bucket.Meter{exact(l.Algorithm, bucket.Per(2*quota, day))}
		}
		costs := []int64{1, 1 + rng.Int64N(most), most, most}
		if u.hybrid { // the others are mostly too large for a local decision
			costs[2] = 1 + rng.Int64N(u.pool()/2)
		}
		u.request.Cost = costs[rng.IntN(len(costs))]
		r.take(ctx, u, rng.Int())
		pause(ctx, time.Duration(rng.Int64N(int64(h.mostGap))))
	}
	r.tally.add(u)
}

// take sends the user's request to one of the nodes that are ready.
func (r *run) take(ctx context.Context, u *user, turn int) {
	ready := r.readyNodes()
	if len(ready) == 0 {
		return
	}
	n := ready[turn%len(ready)]
	troubled := n.troubled.Load() > 0
	sent := r.load.now()
	d := u.request.limiter(n).Take(ctx, u.request.Key, u.request.Cost)
	r.record(ctx, u, call{span{sent, r.load.now()}, n, troubled}, d)
}

func (r *run) readyNodes() []*node {
	return slices.DeleteFunc(slices.Clone(r.load.nodes), func(n *node) bool { return !n.ready.Load() })
}

// call is one HTTP request of a user.
type call struct {
	span
	node     *node
	troubled bool // the node had trouble at the time of the request
}

// request is a take that may be sent to any node.
type request struct {
	Limit, Plan string
	Key         client.Key
	Cost        int64
}

func (q request) limiter(n *node) *client.Limiter { return n.client.Limiter(q.Limit).Plan(q.Plan) }

// isUnavailable reports whether a node that has started could not decide.
func isUnavailable(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Type == "urn:jatah:problem:unavailable"
}

// record notes how a request of the user ended.
func (r *run) record(ctx context.Context, u *user, c call, d client.Decision) {
	n := c.node
	switch {
	case isUnavailable(d.Err) && n.ready.Load():
		d = client.Decision{Source: "deny"}
		r.load.decisions.Add(1)
	case d.Err != nil: // the request may have been charged
		r.load.failed(ctx, n, c.troubled, d.Err)
	default:
		r.load.decisions.Add(1)
	}
	r.load.denied.note(u.request.Limit, u.request.Key, d)
	d.Cost = u.request.Cost
	u.answers = append(u.answers, answer{c.span, d, n.index, u.request.Plan != ""})
}
