package clustertest

import (
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestTermsAreTheSameUntilSomethingIsDefinedAnew(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro := plan(t, api, "pro")
		type lookup struct {
			l   *jatah.Limiter
			key string
		}
		requests := []lookup{{api, "u"}, {api, "vip"}, {api, "in:a"}, {api, "in:x"}, {pro, "u"}, {pro, "vip"}, {pro, "in:a"}}
		all := func() (ts []*hybrid.KeyLimit) {
			for _, a := range requests {
				ts = append(ts, internal(a.l).LimitFor(a.key))
			}
			return ts
		}
		first := all()
		for i, x := range all() {
			if x != first[i] {
				t.Errorf("%s: other terms at the second time", requests[i].key)
			}
		}
		if first[0] != internal(api).LimitFor("w") || first[1] != internal(api).LimitFor("vip") {
			t.Error("keys with the same quota have different terms")
		}
		if first[0] == first[1] || first[2] == first[3] {
			t.Error("keys with different quotas have the same terms")
		}
		changed := func(what string, l jatah.Limit) {
			t.Helper()
			testnode.Limit(t, n, l)
			now := all()
			for i := range now {
				if now[i] == first[i] {
					t.Errorf("%s: the terms of %q stayed", what, requests[i].key)
				}
			}
			first = now
		}
		l := planned()
		l.Burst = 11
		changed("burst", l)
		expect.Equal(t, "burst of u", internal(api).LimitFor("u").Burst, 11)
		expect.Equal(t, "burst of vip", internal(api).LimitFor("vip").Burst, 20)
	})
}

func TestAppendBatchAllocatesNothing(t *testing.T) {
	n := testnode.Start(t, jatah.Config{})
	l := testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1_000_000_000)})
	requests := []node.Request{{Limiter: internal(l), Key: "a", Cost: 1}, {Limiter: internal(l), Key: "b", Cost: 1}}
	var ds []hybrid.Decision
	if allocs := testing.AllocsPerRun(1000, func() {
		ds = internalNode(n).AppendBatch(t.Context(), ds[:0], requests)
	}); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
