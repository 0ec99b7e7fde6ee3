package clustertest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Near counts exactly the allowed decisions that reported less than a fifth of the burst.
func TestNearIsWhatDecisionsSaid(t *testing.T) {
	for _, alone := range []bool{true, false} {
		t.Run(fmt.Sprint("alone ", alone), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := jatah.Config{Node: "n1"}
				if !alone {
					cfg.Transport = testnode.Transport(t, simnet.New(1), testnode.Addr(1))
				}
				node := testnode.Start(t, cfg)
				limits := []jatah.Limit{
					{Name: "api", Rate: jatah.PerHour(20), Burst: 20},
					{Name: "dry", Rate: jatah.PerHour(20), Burst: 20, DryRun: true},
					{Name: "one", Rate: jatah.PerHour(1), Burst: 1},
					{Name: "plans", Rate: jatah.PerHour(20), Burst: 20,
						Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerHour(50), Burst: 50}}},
					{Name: "split", Rate: jatah.PerHour(20), Burst: 20, Mode: jatah.Split},
					{Name: "strict", Rate: jatah.PerHour(20), Burst: 20, Mode: jatah.Strict},
					{Name: "window", Rate: jatah.PerHour(20), Algorithm: jatah.FixedWindow},
				}
				setLimits(t, node, limits...)
				want := map[string]uint64{}
				for _, l := range limits {
					x, _ := node.Lookup(l.Name)
					for range 25 {
						d := x.Take(t.Context(), "u", 1)
						if d.OK && !d.DryRun && d.Remaining*5 < max(l.Burst, l.Rate.Count) {
							want[l.Name]++
						}
						time.Sleep(30 * time.Millisecond)
					}
					if want[l.Name] == 0 {
						t.Errorf("%s: no decision was near the limit", l.Name)
					}
				}
				for _, l := range node.Inspect().Stats().Limits {
					if l.NearLimit != want[l.Name] {
						t.Errorf("%s: %d decisions count as near the limit, want %d", l.Name, l.NearLimit, want[l.Name])
					}
				}
			})
		})
	}
}

// Near never exceeds the number of allowed requests, even while takes run. Reads are slow on one processor, so the
// test also ends after a number of takes.
func TestNearIsNeverMoreThanAdmitted(t *testing.T) {
	node := testnode.Start(t, jatah.Config{})
	api := testnode.Limit(t, node, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1e9), Burst: 1})
	ctx, stop := context.WithCancel(t.Context())
	var takers sync.WaitGroup
	for range 2 {
		takers.Go(func() {
			for i := 0; i < 200_000 && ctx.Err() == nil; i++ {
				api.Take(ctx, "u", 1)
			}
		})
	}
	for range 200 {
		l := node.Inspect().Stats().Limits[0]
		var admitted uint64
		for _, n := range l.Allowed {
			admitted += n
		}
		if l.NearLimit > admitted {
			t.Errorf("%d near the limit, and %d admitted", l.NearLimit, admitted)
		}
	}
	stop()
	takers.Wait()
}
