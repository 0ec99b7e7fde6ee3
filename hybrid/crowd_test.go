package hybrid

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/judge"
)

// More kinds of events, beside the faults of world_faults_test.go.
const (
	eventPauses  = 'S' // short pauses, again and again
	eventScale   = 'J' // two nodes join at once, and later two leave at once
	eventDefine  = 'd' // a new limit is defined, on one node after the other
	eventChange  = 'x' // a limit is halved or doubled
	eventReplace = 'N' // each node in turn is killed and replaced under a new name, 5 s apart
	eventDeploy  = 'D' // the same for a quarter of the nodes at a time, on hosts that vanish
)

// crowd sends the requests of many users to a world, and has them judged.
type crowd struct {
	*world
	judge.Judge
	specs    []Spec
	users    []*visitor
	away     map[string]int64 // by node: until then its keys may be without an owner
	cutUntil int64            // the same for all keys
	late     int64            // the time of all outages: a log may begin to count a request so late
	changing bool             // the first limit is about to change
	ended    bool
}

// visitor is a user: one key of one limit.
type visitor struct {
	*judge.Key
	spec       int               // in crowd.specs
	shared     map[*Engine]int64 // tokens that a node has let in by fallback
	late       int64             // crowd.late when the user came, less an outage that was on
	dearest    int64             // the largest cost so far
	unanswered int64             // tokens of asks without an answer: the owner may have counted them
	key, plan  string
	sentAt     int64
}

// dayLimits refill in hours, days and weeks, but for the last one.
func dayLimits() []Spec {
	const day = 24 * time.Hour
	rule := func(algorithm string) Spec {
		return Spec{Name: algorithm, Rate: bucket.Per(100, day), Algorithm: algorithm}
	}
	pro := map[string]Plan{"pro": {Rate: bucket.Per(60, day), Burst: 60}}
	return []Spec{
		{Name: "api", Rate: bucket.Per(1000, day), Burst: 1000},
		{Name: "plans", Rate: bucket.Per(20, day), Burst: 20, Plans: pro},
		{Name: "budget", Rate: bucket.Per(20000, 30*day), Burst: 20000},
		{Name: "strict", Rate: bucket.Per(100, time.Hour), Burst: 100, Mode: Strict},
		rule("fixed_window"), rule("sliding_window"), rule("sliding_log"), rule("token_bucket"),
		{Name: "second", Rate: bucket.Per(20, time.Second), Burst: 20},
	}
}

// playCrowd runs three events of the given kinds while users come and go.
func playCrowd(t testing.TB, nodes int, seed uint64, events string) *crowd {
	c := &crowd{specs: dayLimits(), away: map[string]int64{}}
	c.Lag = time.Duration(3 * tick) // a report comes with the next tick, and again if the owner has changed
	c.world = newWorld(t, seed, nodes+2, Spec{Name: "unused", Rate: bucket.Per(1, time.Second), Burst: 1}, 1)
	c.skew = 0
	c.word = 10 * ms // members that join or leave tell all others directly
	c.onBoot = func(e *Engine) {
		for i := range c.specs { // before, while or after the node joins
			c.defineAfter([]int64{0, c.uniform(20 * ms), 3 * sec}[c.rng.IntN(3)], e, i)
		}
	}
	c.start(nodes)
	c.sleep(sec)
	c.arrive()
	for _, percent := range []int64{50, 80, 95} {
		c.keepAsking(c.newUser(len(dayLimits())-1), 100*sec/20/percent)
	}
	for i := 0; i < 3 && events != ""; i++ {
		c.sleep(3 * sec)
		c.sleep(c.happen(rune(events[c.rng.IntN(len(events))]), nodes))
	}
	c.sleep(5 * sec)
	c.ended = true
	for _, u := range c.users { // all that the exact bucket has left must be there
		room := u.Room(worldEpoch + c.now)
		if s := c.rule(u).Spec(); s.Algorithm == "" || s.Algorithm == "token_bucket" {
			rate := s.Rates[0]
			room -= float64(c.behind(u)+c.Lag) * float64(rate.Count) / float64(rate.Per)
		}
		if room >= 1 {
			c.request(u, int64(room))
			c.sleep(ms)
		}
	}
	c.sleep(sec)
	return c
}

func (c *crowd) defineAfter(d int64, e *Engine, spec int) {
	if d > 0 {
		c.after(d, func() { c.defineAfter(0, e, spec) })
	} else if _, err := e.Define(c.specs[spec]); err != nil {
		c.t.Fatal(err)
	}
}

// rule is the exact bucket's rule for a user.
func (c *crowd) rule(u *visitor) *bucket.Rule {
	s := c.specs[u.spec]
	if u.plan != "" {
		s, _ = s.Under(s.Plans[u.plan])
	}
	return c.world.rule(s)
}

func (c *crowd) newUser(spec int) *visitor {
	u := &visitor{spec: spec, key: fmt.Sprint("user-", len(c.users)), shared: map[*Engine]int64{}}
	u.late = max(0, c.late-9*sec)
	u.Key = c.Key(c.specs[spec].Name+"/"+u.key, c.rule(u))
	c.users = append(c.users, u)
	return u
}

// keepAsking sends a user's requests at a steady pace.
func (c *crowd) keepAsking(u *visitor, every int64) {
	if !c.ended {
		c.request(u, 1)
		c.after(every, func() { c.keepAsking(u, every) })
	}
}

// arrive lets users come who were never seen before. Each makes some requests, within its limit or beyond.
func (c *crowd) arrive() {
	if c.ended {
		return
	}
	c.after(int64(c.rng.ExpFloat64()*float64(30*ms)), c.arrive)
	u := c.newUser(c.rng.IntN(len(c.specs)))
	s := c.specs[u.spec]
	costs := []int64{1, max(1, s.Capacity()/int64(1+c.rng.IntN(6)))}
	var at int64
	for range 1 + c.rng.IntN(8) {
		c.after(at, func() { c.request(u, costs[c.rng.IntN(2)]) })
		at += int64(c.rng.ExpFloat64() * float64([]int64{2 * ms, 100 * ms, 2 * sec}[c.rng.IntN(3)]))
	}
}

// request sends one request of a user to a node that is ready, and has the decision judged.
func (c *crowd) request(u *visitor, cost int64) {
	ready := slices.DeleteFunc(c.alive(), func(n *simNode) bool {
		return n.paused || !n.e.members.Started() || n.e.leaving.Load()
	})
	if len(ready) == 0 || c.changing && u.spec == 0 {
		return
	}
	n, s := ready[c.rng.IntN(len(ready))], c.specs[u.spec]
	l, ok := n.e.Lookup(s.Name)
	if !ok {
		return
	}
	if s.Plans != nil && c.now > u.sentAt+2*sec && !c.ended {
		u.plan = []string{"", "pro"}[c.rng.IntN(2)]
		u.Change(worldEpoch+c.now, c.rule(u), true)
	}
	l, _ = l.Plan(u.plan)
	sent, owner := c.now, n.ownerOf(s.Name, u.key)
	dearest := u.dearest
	u.sentAt, u.dearest = sent, max(dearest, cost)
	u.Send(worldEpoch+sent, cost)
	decided := func(d Decision) {
		switch away := sent < c.faultsEnd(); { // a new owner may be waiting for the records of the node that is away
		case d.OK:
			if d.Source == SourceShare {
				u.shared[n.e] += cost
			}
			u.Admit(worldEpoch+c.now, cost)
		case away && d.Source == SourceShare && c.beyondShare(u, n.e, cost), c.stranded(u, cost, dearest):
			u.Excuse(cost)
		default:
			where := fmt.Sprintf("%v at %s, owner %s, source %v", time.Duration(c.now), n.name, owner, d.Source)
			u.Refuse(worldEpoch+c.now, cost, d.RetryAfter-c.behind(u), where)
		}
		if d.Source == SourceShare && c.now > sent {
			u.unanswered += cost
		}
	}
	n.begin(l, u.key, cost, decided)
}

// behind is by how much the refill of a slow limit may lag, because nodes were away in the user's life.
func (c *crowd) behind(u *visitor) time.Duration {
	s, d := c.specs[u.spec], time.Duration(c.late-u.late)
	switch {
	case s.Rate.Per == time.Second:
		return 0
	case s.Plans != nil:
		return 3 * d // the plan of that time may have refilled faster
	}
	return d
}

// beyondShare says that a request is not the first that a node decides by fallback, and exceeds the node's share.
func (c *crowd) beyondShare(u *visitor, e *Engine, cost int64) bool {
	used, k := u.shared[e], float64(max(c.seeds, len(e.members.Routes().Sharers)))
	room := u.Room(worldEpoch+c.now) - math.Floor(c.rule(u).PerSecond()*c.Lag.Seconds()) // as the owner saw it
	return used > 0 && float64(used+cost) > room/k
}

// faultsEnd returns when all nodes are back. Until then, a request may get no answer and be left with its node's share.
func (c *crowd) faultsEnd() int64 {
	end := c.cutUntil
	for _, until := range c.away {
		end = max(end, until)
	}
	return end
}

// stranded says that a cost fits only with credit that may lie at a node out of reach. The owner must count that credit
// as used. It is about as much as the user's dearest request, or up to half the burst of a fast limit.
func (c *crowd) stranded(u *visitor, cost, dearest int64) bool {
	end := c.faultsEnd()
	if c.specs[u.spec].Rate.Per == time.Second {
		end += sec // until it has refilled
		dearest = max(dearest, c.specs[u.spec].Capacity()/2)
	}
	return c.late > 0 && c.now < end && u.Room(worldEpoch+c.now) < float64(cost+max(dearest, u.unanswered))
}

// lose kills a node. All keys must have an owner again within a second.
func (c *crowd) lose(x *simNode, hostDown bool) {
	x.kill()
	x.hostDown, c.cutUntil = hostDown, c.now+sec
	c.late += sec
	c.detect()
}

// replace starts a new node in the place of a dead one.
func (c *crowd) replace(x *simNode) {
	for _, o := range c.nodes {
		delete(o.view, x.id)
	}
	x.name += "x"
	c.revive(x)
}

// happen begins one event, and returns how long it lasts.
func (c *crowd) happen(kind rune, nodes int) int64 {
	alive := c.alive()
	x := alive[c.rng.IntN(len(alive))]
	switch kind {
	case eventPauses:
		c.sleep(3 * sec) // a world looks for dead nodes some seconds after each start
		for range 6 {
			x, d := alive[c.rng.IntN(len(alive))], 100*ms+c.uniform(800*ms)
			x.paused, c.away[x.name] = true, c.now+d+tick // in a world a process goes on with its next tick
			if c.late += d; len(alive) == 2 {             // it may be the only voter
				c.cutUntil = c.away[x.name]
			}
			c.sleep(d)
			x.paused = false
			c.sleep(c.uniform(sec))
		}
	case eventScale:
		c.revive(c.nodes[nodes])
		c.sleep(c.uniform(10 * ms))
		c.revive(c.nodes[nodes+1])
		c.sleep(4 * sec)
		c.leave(c.nodes[nodes], nil)
		c.sleep(c.uniform(10 * ms))
		c.leave(c.nodes[nodes+1], nil)
	case eventDefine:
		s := c.specs[c.rng.IntN(len(c.specs))]
		s.Name = fmt.Sprint(s.Name, len(c.specs))
		c.specs = append(c.specs, s)
		for _, n := range alive {
			c.defineAfter(c.uniform(3*sec), n.e, len(c.specs)-1)
		}
	case eventChange:
		c.change()
	case faultRolling:
		c.strike(kind, nodes)
		return int64(nodes) * 4 * sec
	case faultRestart:
		c.lose(x, false)
		c.after(sec, func() { c.revive(x) })
	case faultCrash, faultHost:
		if len(alive) > 2 {
			c.lose(x, kind == faultHost)
		}
	case eventReplace, eventDeploy:
		for some := range slices.Chunk(alive, max(1, len(alive)/4)) {
			for _, x := range some {
				c.lose(x, kind == eventDeploy)
				c.after(sec+c.uniform(sec), func() { c.replace(x) })
			}
			c.sleep(5 * sec)
		}
	case faultPartition, faultOneWay, faultBridge, faultJoinCut:
		c.strike(kind, nodes)
		c.cutUntil = c.now + 9*sec
		c.late += 9 * sec
		return 9 * sec
	default:
		c.strike(kind, nodes)
	}
	return sec
}

// change halves or doubles the first limit on all nodes.
func (c *crowd) change() {
	c.changing = true // a request of the last moment may count before the change or after it
	c.sleep(2 * tick)
	c.changing = false
	s := &c.specs[0]
	s.Burst = []int64{s.Burst / 2, s.Burst * 2}[c.rng.IntN(2)]
	s.Rate.Count = s.Burst
	for _, n := range c.alive() {
		c.defineAfter(0, n.e, 0)
	}
	for _, u := range c.users {
		if u.spec == 0 {
			u.Change(worldEpoch+c.now, c.rule(u), false)
		}
	}
}
