package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Nodes without state files are added and removed under load, until none of the first ones is left. A node that is
// ready allows every request, and each is charged exactly once.
func TestResizingKeepsUsageExact(t *testing.T) {
	t.Parallel()
	const quota = 10000
	cases := []struct {
		name  string
		sizes []int // of the cluster, step by step; the oldest nodes leave, all at once
	}{
		{"blue-green of 1", []int{1, 2, 1}},
		{"blue-green of 3", []int{3, 6, 3}},
		{"blue-green of 2", []int{2, 4, 2}},
		{"blue-green of 10", []int{10, 20, 10}},
		{"rolling", []int{4, 5, 3, 5, 3, 4}},
		{"to one and back", []int{6, 1, 6, 1, 6}},
	}
	for _, c := range scale.Rows(2, cases...) {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, scale.FirstSeed(), slow(quota, jatah.Auto, jatah.FallbackShare), 50, func(cc *checkedCluster) {
				cc.start(c.sizes[0])
				for i, size := range c.sizes[1:] {
					cc.add(max(0, size-c.sizes[i]))
				}
				unused := cc.hosts[c.sizes[0]:]
				cc.tune = func(cfg *jatah.Config) { cfg.Join = []string{cc.up()[0].addr} }
				cc.notable = func(h *host, key string, d jatah.Decision) {
					if !d.OK && d.Err == nil { // take checks errors: a node may be unavailable until it is ready
						t.Errorf("%s at %s: got %v, want allowed", key, h.name, d)
					}
				}
				cc.generate()
				cc.offer(500)
				time.Sleep(time.Second)

				for _, size := range c.sizes[1:] {
					for len(cc.up()) < size {
						unused[0].open()
						unused = unused[1:]
					}
					up := cc.up()
					atOnce(up[:len(up)-size], (*host).leave)
					cc.together(gossipTime, size)
				}

				cc.offer(0)
				time.Sleep(time.Second)
				if !slices.ContainsFunc(cc.keys, func(key string) bool { return cc.admitted(key) > 0 }) {
					t.Error("no request was allowed, want some")
				}
				for _, key := range cc.keys {
					wantLeft(cc.t, cc.up()[0].limiter(), key, quota-cc.admitted(key))
				}
			})
		})
	}
}
