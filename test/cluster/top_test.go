package clustertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func topOf(t *testing.T, n *jatah.Node, limit string, keys int) inspect.Top {
	t.Helper()
	top, err := n.Inspect().Top(t.Context(), limit, keys)
	if err != nil {
		t.Fatal(err)
	}
	return top
}

// A node alone lists its top keys for one limit and for all, and rejects bad arguments.
func TestTopAlone(t *testing.T) {
	n, api := lone(t, jatah.Limit{Name: "api", Rate: jatah.PerHour(10), Burst: 10})
	for _, name := range []string{"zero", "idle"} {
		testnode.Limit(t, n, jatah.Limit{Name: name, Rate: jatah.PerHour(0)})
	}
	ctx := t.Context()
	api.Take(ctx, jatah.Key("a", "b"), 3)
	for range 3 {
		api.Take(ctx, "c", 4)
	}
	api.Charge(ctx, "c", 20)
	zero, _ := n.Lookup("zero")
	zero.Take(ctx, "x", 1)
	top := topOf(t, n, "api", 10)
	expect.Has(t, "Top", top, expect.Values{"Answered": []string{n.Name()}, "Missing": nil})
	expect.Equal(t, "number of limits", len(top.Limits), 1)
	l := top.Limits[0]
	expect.Has(t, "the limit", l, expect.Values{"Limit": "api", "Sample": 1})
	if l.Span < time.Second || len(l.Used) != 2 {
		t.Fatalf("got %+v, want two used keys over at least a second", l)
	}
	for i, want := range []inspect.TopKey{{Key: "c", Used: 28, Denied: 1}, {Key: jatah.Key("a", "b"), Used: 3}} {
		expect.Has(t, fmt.Sprint("place ", i), l.Used[i], expect.Values{"Key": want.Key, "Used": want.Used,
			"Denied": want.Denied, "UsedError": 0, "UsedRate": float64(want.Used) / l.Span.Seconds()})
	}
	expect.Equal(t, "denied keys", l.Denied, l.Used[:1])
	all := topOf(t, n, "", 1)
	if len(all.Limits) != 3 || all.Limits[0].Limit != "api" {
		t.Fatalf("got %+v, want three limits, beginning with api", all)
	}
	expect.Equal(t, "used keys of api", len(all.Limits[0].Used), 1)
	expect.Equal(t, "used keys of idle", all.Limits[1].Used, nil)
	expect.Equal(t, "denied key of zero", all.Limits[2].Denied[0].Key, "x")
	for _, keys := range []int{-1, 0, inspect.MaxTop + 1} {
		if _, err := n.Inspect().Top(ctx, "api", keys); !errors.Is(err, jatah.ErrInvalid) {
			t.Errorf("%d keys: got %v, want ErrInvalid", keys, err)
		}
	}
	if _, err := n.Inspect().Top(ctx, "none", 1); !errors.Is(err, jatah.ErrUnknownLimit) {
		t.Errorf("Top of an unknown limit: got %v, want ErrUnknownLimit", err)
	}
	n.Close()
	if _, err := n.Inspect().Top(ctx, "api", 1); !errors.Is(err, jatah.ErrClosed) {
		t.Errorf("Top after Close: got %v, want ErrClosed", err)
	}
}

// Keys are used unevenly at several nodes. Every node reports the same counts within the stated errors, and names a
// dead member as missing.
func TestTopOfACluster(t *testing.T) {
	t.Parallel()
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 3))
	inCluster(t, 34, jatah.Limit{Name: "api", Rate: jatah.PerSecond(40), Burst: 40}, 0, func(cc *checkedCluster) {
		cc.start(3)
		used, denied := map[string]int64{}, map[string]int64{}
		const keys = 40
		weights := make([][3]float64, keys)
		for i := range weights {
			for j := range weights[i] {
				weights[i][j] = rng.Float64() * float64(keys-i) / keys
			}
		}
		begin := cc.now()
		for cc.now()-begin < scale.Pick(5*time.Second, 20*time.Second) {
			for j, h := range cc.hosts {
				for i := range weights {
					if rng.Float64() > weights[i][j] {
						continue
					}
					key, cost := fmt.Sprint("user ", i), 1+rng.Int64N(5)
					if d := h.limiter().Take(context.Background(), key, cost); d.OK {
						used[key] += cost
					} else {
						denied[key]++
					}
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(200 * time.Millisecond) // the next sync
		most := func(m map[string]int64) int64 { return slices.Max(slices.Collect(maps.Values(m))) }
		for _, h := range cc.hosts {
			top := topOf(cc.t, h.node(), "api", 30)
			expect.Has(cc.t, "Top at "+h.name, top, expect.Values{"Answered": []string{"n1", "n2", "n3"}, "Missing": nil})
			expect.Equal(cc.t, "number of limits", len(top.Limits), 1)
			l := top.Limits[0]
			if len(l.Used) != 30 || len(l.Denied) == 0 {
				cc.t.Fatalf("got %d used and %d denied keys, want 30 and some", len(l.Used), len(l.Denied))
			}
			expect.Equal(cc.t, "highest usage", l.Used[0].Used, most(used))
			expect.Equal(cc.t, "most denials", l.Denied[0].Denied, most(denied))
			for i, x := range l.Used {
				expect.Has(cc.t, x.Key+" at "+h.name, x,
					expect.Values{"Used": used[x.Key], "Denied": denied[x.Key], "UsedError": 0, "DeniedError": 0})
				if i > 0 && x.Used > l.Used[i-1].Used {
					cc.t.Errorf("%s: place %d has used more than the one before", h.name, i)
				}
			}
		}

		cc.hosts[2].crash()
		begin = cc.now()
		top := topOf(cc.t, cc.hosts[0].node(), "", 100)
		if took := cc.now() - begin; took > 2100*time.Millisecond {
			cc.t.Errorf("it took %v with a dead member", took)
		}
		if !slices.Equal(top.Missing, []string{"n3"}) || !slices.Equal(top.Answered, []string{"n1", "n2"}) {
			cc.t.Errorf("%v answered, %v are missing", top.Answered, top.Missing)
		}
		for _, x := range top.Limits[0].Used {
			if x.Used > used[x.Key] || x.Used == 0 {
				cc.t.Errorf("without n3 %q has used %d of %d", x.Key, x.Used, used[x.Key])
			}
		}
		time.Sleep(70 * time.Second)
		caller := internalNode(cc.hosts[0].node()).Topics()
		cc.within(gossipTime, "the grace of n3 is over", func() bool { return len(caller.Stateful()) == 2 })
		top = topOf(cc.t, cc.hosts[0].node(), "api", 10)
		expect.Equal(cc.t, "missing nodes a minute later", top.Missing, nil)
		for _, x := range top.Limits[0].Used {
			expect.InRange(cc.t, x.Key+" a minute later", x.Used, 0, most(used)-1)
		}
	})
}
