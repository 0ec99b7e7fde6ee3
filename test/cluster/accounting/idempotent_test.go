package accounting

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// keyedCall is a call under an idempotency key. It adds spent and reserved to the key "k" of the budget.
type keyedCall struct {
	name            string
	spent, reserved int64
	do              func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) // also a reservation's id
}

var keyedCalls = []keyedCall{
	{"take", 7, 0, func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) {
		budget := testnode.InternalLimiter(limittest.Resolve(n, "budget"))
		return jatah.Decision(once.Take(context.Background(), budget, "k", 7, 0)), ""
	}},
	{"charge", 5, 0, func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) {
		budget := testnode.InternalLimiter(limittest.Resolve(n, "budget"))
		return jatah.Decision(once.Charge(context.Background(), budget, "k", 5)), ""
	}},
	{"refund", -3, 0, func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) {
		budget := testnode.InternalLimiter(limittest.Resolve(n, "budget"))
		return jatah.Decision(once.Refund(context.Background(), budget, "k", 3)), ""
	}},
	{"take-all", 2, 0, func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) {
		r := once.TakeAll(context.Background(),
			[]node.Request{requestAt(n, "budget", "k", 2), requestAt(n, "team", "t", 1)})
		r.Decisions[0].Err = r.Err
		return jatah.Decision(r.Decisions[0]), ""
	}},
	{"reserve", 0, 4, func(n *jatah.Node, once node.Idempotent) (jatah.Decision, string) {
		held, r := once.ReserveAll(context.Background(), time.Hour, []node.Request{requestAt(n, "budget", "k", 4)})
		return jatah.Decision(r.Decisions[0]), held.ID()
	}},
}

func requestAt(n *jatah.Node, limit, key string, cost int64) node.Request {
	return node.Request{Limiter: testnode.InternalLimiter(limittest.Resolve(n, limit)), Key: key, Cost: cost}
}

func (k keyedCall) at(n *jatah.Node, key string) (jatah.Decision, string) {
	return k.do(n, testnode.Internal(n).Idempotent("", key))
}

// use charges the key "k", and waits until the backup has that.
func (c budgets) use(node int, tokens int64) {
	c.t.Helper()
	d := limittest.Resolve(c.Node(node), "budget").Charge(context.Background(), "k", tokens)
	if !d.OK || d.Source == jatah.SourceShare {
		c.t.Fatalf("charge at node %d: %+v", node, d)
	}
	time.Sleep(300 * time.Millisecond)
}

func forKeyedCalls(t *testing.T, f func(c budgets, call keyedCall)) {
	for _, call := range scale.Rows(2, keyedCalls...) {
		t.Run(call.name, func(t *testing.T) {
			withBudgets(t, 3, func(c budgets) {
				c.use(1, 100)
				f(c, call)
			})
		})
	}
}

func TestRepeatsAtAllNodesCountOnceAlsoAfterACrash(t *testing.T) {
	scale.SkipIfShort(t)
	forKeyedCalls(t, func(c budgets, call keyedCall) {
		var answers sync.Map
		repeat := func(n *jatah.Node) {
			d, id := call.at(n, "a")
			limittest.WantOK(c.t, "the call at "+n.Name(), d)
			answer := fmt.Sprint(d.Remaining, d.ResetAfter, id)
			if first, _ := answers.LoadOrStore("first", answer); first != answer {
				c.t.Errorf("%s after %s", answer, first)
			}
		}
		var all sync.WaitGroup
		for _, n := range c.Nodes() {
			all.Go(func() { repeat(n) })
		}
		all.Wait()
		c.Crash(c.owner()) // before the next tick
		time.Sleep(2 * time.Second)
		for _, n := range c.Nodes() {
			repeat(n)
		}
		c.want("budget", "k", 100+call.spent, call.reserved)
	})
}

// The owner carries a call out, and is partitioned before anybody hears of it. It comes back with its records.
func TestAnUnansweredCallOfAFormerOwnerCountsOnce(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	for _, repeated := range scale.Rows(1, "before its return", "after its return") {
		t.Run(repeated, func(t *testing.T) {
			t.Parallel()
			forKeyedCalls(t, func(c budgets, call keyedCall) {
				old := c.owner()
				other := old%3 + 1
				c.Net.Isolate(testnode.Addr(old))
				if d, _ := call.at(c.Node(old), "a"); !errors.Is(d.Err, jatah.ErrUnavailable) {
					c.t.Fatalf("without a backup: got %+v, want ErrUnavailable", d)
				}
				time.Sleep(5 * time.Second)
				c.use(other, 10)
				if repeated == "before its return" {
					call.at(c.Node(other), "a")
				}
				c.Net.Heal()
				time.Sleep(8 * time.Second)
				for _, n := range c.Nodes() {
					d, _ := call.at(n, "a")
					limittest.WantOK(c.t, "the retry at "+n.Name(), d)
				}
				c.want("budget", "k", 110+call.spent, call.reserved)
			})
		})
	}
}

// The owner is partitioned while a commit waits for the backup. The partition ends around the time when another node
// takes over.
func TestAnAnsweredCommitOutlivesTheReturnOfItsOwner(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	for outage := 400 * time.Millisecond; outage <= 1600*time.Millisecond; outage += 400 * time.Millisecond {
		withBudgets(t, 3, func(c budgets) {
			ctx, old := context.Background(), c.owner()
			held, _ := limittest.Resolve(c.Node(old), "budget").Reserve(ctx, "k", 400, time.Hour)
			c.Net.Isolate(testnode.Addr(old))
			time.AfterFunc(outage, c.Net.Heal)
			var other sync.WaitGroup
			other.Go(func() { limittest.Resolve(c.Node(old%3+1), "budget").Reserve(ctx, "k", 10, time.Hour) })
			for tries := 0; held.Commit(ctx, 150).Err != nil && tries < 20; tries++ {
				time.Sleep(time.Second)
			}
			other.Wait()
			time.Sleep(4 * time.Second)
			if st, err := limittest.Resolve(c.Node(old), "budget").Peek(ctx, "k"); err != nil || st.Spent != 150 {
				t.Errorf("after a partition of %v: %+v, %v; want 150 spent", outage, st, err)
			}
		})
	}
}

func TestAnInterruptedTakeAllIsCompletedByItsRetry(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		ctx, holder := context.Background(), c.owner()
		ownerOf := func(key string) string {
			st, _ := limittest.Resolve(c.Node(1), "calls").Peek(ctx, key)
			return st.Owner
		}
		// The first attempt runs at the node that neither owns "k", nor the key that denies.
		first, denier := holder%3+1, (holder+1)%3+1
		key := "full"
		for ownerOf(key) != fmt.Sprint("n", denier) {
			key += "+"
		}
		limittest.Resolve(c.Node(1), "calls").Charge(ctx, key, 2)
		time.Sleep(time.Second)
		reqs := func(n *jatah.Node) []node.Request {
			return []node.Request{requestAt(n, "budget", "k", 30), requestAt(n, "calls", key, 1)}
		}
		for _, to := range []int{holder, denier} {
			c.Net.Cut(testnode.Addr(to), testnode.Addr(first))
		}
		go testnode.Internal(c.Node(first)).Idempotent("", "a").TakeAll(ctx, reqs(c.Node(first)))
		time.Sleep(20 * time.Millisecond)
		c.Crash(first)
		time.Sleep(5 * time.Second)
		c.want("budget", "k", 30, 0)

		// A denied retry cannot know that the first attempt has ended, so it leaves that attempt's tokens.
		for _, ok := range []bool{false, true} {
			for _, n := range c.Nodes() {
				expect.Has(t, "the retry at "+n.Name(), testnode.Internal(n).Idempotent("", "a").TakeAll(ctx, reqs(n)),
					expect.Values{"OK": ok, "Err": nil})
				c.want("budget", "k", 30, 0)
			}
			limittest.Resolve(c.Node(holder), "calls").Reset(ctx, key)
		}
	})
}

func TestAnIdempotencyKeyOfOtherArgumentsCountsNothing(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		takeAll := func(at int, second string) node.Result {
			n := c.Node(at)
			return testnode.Internal(n).Idempotent("", "a").TakeAll(context.Background(),
				[]node.Request{requestAt(n, "budget", "k", 30), requestAt(n, "budget", second, 1)})
		}
		takeAll(1, "x")
		expect.Is(t, "TakeAll with other arguments", takeAll(2, "y").Err, hybrid.ErrKeyReused)
		c.want("budget", "k", 30, 0)
		c.want("budget", "y", 0, 0)
	})
}

func TestAFloodOfIdempotencyKeysLeavesCapacityForOthers(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "budget", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(1e6)}
		cfg := jatah.Config{Limits: []jatah.Limit{limit}, MaxMemory: 8 << 20, MaxKeys: 100, SyncInterval: limittest.SlowSync}
		c := budgets{testnode.StartCluster(t, 3, cfg), t}
		time.Sleep(time.Second)
		take := func(node int, scope string, id int) jatah.Decision {
			n := c.Node(node)
			once := testnode.Internal(n).Idempotent(scope, fmt.Sprint(id))
			budget := testnode.InternalLimiter(limittest.Resolve(n, "budget"))
			return jatah.Decision(once.Take(context.Background(), budget, "k", 1, 0))
		}
		owner := c.owner()
		memory := func() int64 { return c.Node(owner).Inspect().Stats().Memory.Used }
		before := memory()
		passed := 0
		for passed < 20_000 && take(owner, "flood", passed).OK {
			passed++
		}
		if d := take(1, "flood", passed); !errors.Is(d.Err, hybrid.ErrIdempotencyFull) || passed < 1000 {
			t.Fatalf("after %d takes: %+v", passed, d)
		}
		if grown := memory() - before; grown < cfg.MaxMemory/32 || grown > cfg.MaxMemory/8 {
			t.Errorf("%d takes have taken %d bytes", passed, grown)
		}
		limittest.WantOK(t, "another scope", take(2, "quiet", 0))
		for i := range 50 {
			if d := limittest.Resolve(c.Node(3), "budget").Take(context.Background(), fmt.Sprint(i), 1); !d.OK {
				t.Errorf("a new key without an idempotency key: got %v, want allowed", d)
			}
		}
		time.Sleep(55 * time.Second)
		limittest.WantAllowed(t, "the first of the flood", take(3, "flood", 0), 1e6-1)
		c.want("budget", "k", int64(passed)+1, 0)

		time.Sleep(30 * time.Second)
		if grown := memory() - before; grown > cfg.MaxMemory/64 {
			t.Errorf("%d bytes stay", grown)
		}
		limittest.WantOK(t, "afterwards", take(1, "flood", passed))
	})
}

// A gateway's customers share its scope. One of them ignores its denials, each of which rolls back the site's part.
func TestDeniedCallsKeepNoIdempotencyRecords(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := jatah.Config{MaxMemory: 8 << 20, SyncInterval: limittest.SlowSync, Limits: []jatah.Limit{
			{Name: "site", Rate: jatah.PerDay(1000)}, {Name: "api", Rate: jatah.PerDay(1)}}}
		c := testnode.StartCluster(t, 3, cfg)
		time.Sleep(time.Second)
		memory := func() (sum int64) {
			for _, n := range c.Nodes() {
				sum += n.Inspect().Stats().Memory.Used
			}
			return sum
		}
		call := func(id int, customer string) node.Result {
			once := testnode.Internal(c.Node(1)).Idempotent("gateway", fmt.Sprint(id))
			reqs := []node.Request{requestAt(c.Node(1), "api", customer, 1), requestAt(c.Node(1), "site", "all", 1)}
			if id%2 == 0 {
				return once.TakeAll(t.Context(), reqs)
			}
			_, result := once.ReserveAll(t.Context(), time.Minute, reqs)
			return result
		}
		before := memory()
		const calls = 5000 // more than the scope has records for
		for id := range calls {
			if r := call(id, "flood"); r.Err != nil || r.OK != (id == 0) {
				t.Fatalf("call %d: %+v", id, r)
			}
		}
		expect.Has(t, "another customer", call(calls+1, "quiet"), expect.Values{"OK": true, "Err": nil})
		time.Sleep(20 * time.Second) // until the next sweep
		if grown := memory() - before; grown > cfg.MaxMemory/64 {
			t.Errorf("%d bytes stay", grown)
		}
	})
}

// Allowances are outstanding when a take with an idempotency key asks for the last tokens.
func TestKeyedTakesBesideEscrowKeepTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Algorithm: jatah.FixedWindow, Rate: jatah.PerMinute(200)}
		c := testnode.StartCluster(t, 3, jatah.Config{Limits: []jatah.Limit{limit}})
		time.Sleep(time.Second)
		passed := 0
		for i := range 300 {
			n, key := c.Node(1+i%3), ""
			if i%2 == 0 {
				key = fmt.Sprint(i)
			}
			d := testnode.Internal(n).Idempotent("", key).Take(context.Background(),
				testnode.InternalLimiter(limittest.Resolve(n, "api")), "k", 1, 0)
			if d.Err != nil {
				t.Fatalf("take %d: %v", i, d)
			}
			if d.OK {
				passed++
			}
			time.Sleep(10 * time.Millisecond)
		}
		if passed != 200 {
			t.Errorf("%d have passed, want 200", passed)
		}
	})
}

// A customer without tokens sends each call to all nodes at once. No attempt may undo what another one has seen.
func TestOverlappingDenialsTakeNothingFromParents(t *testing.T) {
	for _, spent := range []string{"api", "team"} {
		synctest.Test(t, func(t *testing.T) {
			rates := map[string]jatah.Rate{"api": jatah.PerDay(1000), "team": jatah.PerDay(1000), spent: jatah.PerDay(15)}
			c := testnode.StartCluster(t, 3, jatah.Config{Limits: []jatah.Limit{
				{Name: "site", Rate: jatah.PerDay(100)},
				{Name: "team", Rate: rates["team"], Parent: "site"},
				{Name: "api", Rate: rates["api"], Parent: "team"}}})
			time.Sleep(time.Second)
			for id := range 20 {
				var attempts sync.WaitGroup
				for _, n := range c.Nodes() {
					attempts.Go(func() {
						once := testnode.Internal(n).Idempotent("", fmt.Sprint(id))
						reqs := []node.Request{requestAt(n, "api", "ada", 10)}
						var r node.Result
						if id%2 == 0 {
							r = once.TakeAll(t.Context(), reqs)
						} else {
							_, r = once.ReserveAll(t.Context(), time.Hour, reqs)
						}
						if r.Err != nil || r.OK != (id == 0) || r.Decisions[0].Remaining != 5 {
							t.Errorf("%s is spent, call %d: %+v", spent, id, r)
						}
					})
				}
				attempts.Wait()
			}
			expect.Equal(t, "tokens of the site", limittest.Peek(t, limittest.Resolve(c.Node(1), "site"), "site").Remaining, 90)
		})
	}
}
