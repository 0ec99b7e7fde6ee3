package clustertest

import (
	"fmt"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestTermsAreTheSameUntilSomethingIsDefinedAnew(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro := plan(t, api, "pro")
		type ask struct {
			l   *jatah.Limiter
			key string
		}
		asks := []ask{{api, "u"}, {api, "vip"}, {api, "in:a"}, {api, "in:x"}, {pro, "u"}, {pro, "vip"}, {pro, "in:a"}}
		all := func() (ts []*hybrid.KeyLimit) {
			for _, a := range asks {
				ts = append(ts, a.l.LimitFor(a.key))
			}
			return ts
		}
		first := all()
		for i, x := range all() {
			if x != first[i] {
				t.Errorf("%s: other terms at the second time", asks[i].key)
			}
		}
		if first[0] != api.LimitFor("w") || first[1] != api.LimitFor("vip") || first[0] == first[1] ||
			first[2] == first[3] {
			t.Error("keys with the same amounts have the same terms, and others have others")
		}
		changed := func(what string, l jatah.Limit) {
			t.Helper()
			if _, err := n.Limit(l); err != nil {
				t.Fatal(err)
			}
			now := all()
			for i := range now {
				if now[i] == first[i] {
					t.Errorf("%s: the terms of %q stayed", what, asks[i].key)
				}
			}
			first = now
		}
		l := planned()
		l.Costs = map[string]int64{"/export": 12}
		changed("costs", l)
		if c := api.LimitFor("vip").Costs["/export"]; c != 12 {
			t.Errorf("the cost is %d", c)
		}
		l.Burst = 11
		changed("burst", l)
		if api.LimitFor("u").Burst != 11 || api.LimitFor("vip").Burst != 20 {
			t.Errorf("%+v %+v", api.LimitFor("u"), api.LimitFor("vip"))
		}
	})
}

func TestABatchByHandlesIsThatByNames(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		top, err := n.Limit(jatah.Limit{Name: "top", Rate: jatah.PerSecond(2)})
		if err != nil {
			t.Fatal(err)
		}
		child, err := n.Limit(jatah.Limit{Name: "child", Rate: jatah.PerSecond(10), Parent: "top"})
		if err != nil {
			t.Fatal(err)
		}
		pro := plan(t, api, "pro")
		asks := []jatah.Request{
			{Limiter: api, Key: "a", Cost: 7},
			{Limiter: api, Key: "a", Cost: 4},
			{Limiter: pro, Key: "a", Cost: 8},
			{Limiter: child, Key: "x", Cost: 2},
			{Limiter: child, Key: "y", Cost: 1},
			{Limiter: top, Key: "top", Cost: 1},
			{Limiter: api, Key: "", Cost: 1},
			{Limiter: api, Key: "b", Cost: -1},
			{Limiter: api, Key: "vip", Cost: 20},
			{Limiter: api, Key: "a", Cost: 0},
		}
		reqs := []jatah.Request{
			{Limit: "api", Key: "a", Cost: 7},
			{Limit: "api", Key: "a", Cost: 4},
			{Limit: "api", Key: "a", Cost: 8, Plan: "pro"},
			{Limit: "child", Key: "x", Cost: 2},
			{Limit: "child", Key: "y", Cost: 1},
			{Limit: "top", Key: "top", Cost: 1},
			{Limit: "api", Key: "", Cost: 1},
			{Limit: "api", Key: "b", Cost: -1},
			{Limit: "api", Key: "vip", Cost: 20},
			{Limit: "api", Key: "a", Cost: 0},
		}
		kept := jatah.Decision{Remaining: 4711}
		ds := n.AppendBatch(t.Context(), append(make([]jatah.Decision, 0, 64), kept), asks)
		if len(ds) != 1+len(asks) || ds[0] != kept {
			t.Fatalf("%d decisions for %d asks, after %+v", len(ds), len(asks), ds[0])
		}
		for _, name := range []string{"api", "top", "child"} {
			l, _ := n.Lookup(name)
			for _, key := range []string{"a", "b", "vip", "x", "y", "top", "child"} {
				if err := l.Reset(t.Context(), key); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, want := range n.Batch(t.Context(), reqs) {
			got := ds[1+i]
			if fmt.Sprint(got.Err) != fmt.Sprint(want.Err) {
				t.Errorf("%d: error %v, by name %v", i, got.Err, want.Err)
			}
			got.Err, want.Err = nil, nil
			if got != want {
				t.Errorf("%d: %+v, by name %+v", i, got, want)
			}
		}
	})
}

func TestABatchByHandlesAllocatesNothing(t *testing.T) {
	n := testnode.Start(t, jatah.Config{})
	l := testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1_000_000_000)})
	asks := []jatah.Request{{Limiter: l, Key: "a", Cost: 1}, {Limiter: l, Key: "b", Cost: 1}}
	var ds []jatah.Decision
	if allocs := testing.AllocsPerRun(1000, func() {
		ds = n.AppendBatch(t.Context(), ds[:0], asks)
	}); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
