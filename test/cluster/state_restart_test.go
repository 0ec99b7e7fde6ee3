package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// allModes is like modes, and adds split mode at a larger scale.
func allModes(t *testing.T, f func(t *testing.T, limit jatah.Limit)) {
	for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict, jatah.Split) {
		t.Run(mode.String(), func(t *testing.T) {
			limit := limittest.Daily
			limit.Mode = mode
			f(t, limit)
		})
	}
}

// A half-used daily quota survives every way of stopping and starting the whole cluster.
func TestQuotaOutlivesTheCluster(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	ways := []struct {
		name     string
		crash    bool
		together bool
		apart    time.Duration
	}{
		{name: "one after the other"},
		{name: "all together, started apart", together: true, apart: 3 * time.Second},
		{name: "power failure", crash: true},
		{name: "one after the other, started apart", apart: 3 * time.Second},
		{name: "all together", together: true},
		{name: "power failure, started apart", crash: true, apart: 3 * time.Second},
	}
	for _, how := range scale.Rows(3, ways...) {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			allModes(t, func(t *testing.T, limit jatah.Limit) {
				if limit.Mode == jatah.Strict {
					limit.Fallback = jatah.FallbackWait
				}
				checked.RunWithState(t, limit, 12, func(cc *checked.Cluster, dir string) {
					cc.Start(3)
					cc.Use(50)
					if how.crash {
						time.Sleep(6 * time.Second) // all is on disk
						cc.CrashAll(dir)
					} else {
						cc.StopAll(how.together)
					}
					time.Sleep(30 * time.Second)
					cc.StartAll(how.apart)
					least := int64(100)
					if limit.Mode == jatah.Split {
						least = 94 // each share loses its fraction
					}
					cc.Drain(least, 100)
					if x := cc.OverAdmission(); x > checked.Tolerance {
						t.Errorf("over-admission %v", x)
					}
					cc.Keys = []string{"never used", "nor this"}
					cc.Drain(least, 100)
				})
			})
		})
	}
}

// The first node that starts founds a cluster and serves, although the others have most of the records.
// Their records are charged when they come, once, on top of what was used meanwhile.
func TestLateStateFilesAreChargedOnce(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	stops := map[string]func(*checked.Cluster, string){
		"one after the other": func(cc *checked.Cluster, _ string) { cc.StopAll(false) },
		"all together":        func(cc *checked.Cluster, _ string) { cc.StopAll(true) },
		"power failure": func(cc *checked.Cluster, dir string) {
			time.Sleep(5 * time.Second) // all is on disk
			cc.CrashAll(dir)
		},
		"one is killed first": func(cc *checked.Cluster, _ string) {
			cc.Hosts[1].Crash()
			time.Sleep(time.Second)
			cc.StopAll(true)
		},
	}
	for _, name := range scale.Rows(2, "one after the other", "power failure", "all together", "one is killed first") {
		for _, algorithm := range scale.Rows(1, jatah.TokenBucket, jatah.FixedWindow) {
			limit := jatah.Limit{Name: "api", Algorithm: algorithm, Rate: limittest.Daily.Rate, Mode: jatah.Strict,
				Fallback: jatah.FallbackWait}
			t.Run(name+", "+string(algorithm), func(t *testing.T) {
				checked.RunWithState(t, limit, 12, func(cc *checked.Cluster, dir string) {
					cc.Start(3)
					cc.Use(20)
					for range 2 {
						time.Sleep(time.Second)
						stops[name](cc, dir)
						for i, h := range cc.Hosts {
							h.Open()
							cc.WaitTogether(2*time.Second, i+1)
							cc.Use(5)
						}
					}
					cc.Drain(100, 100)
				})
			})
		}
	}
}

// A state file counts only once. A rolling restart or a late node neither restores an old balance nor charges twice.
func TestOldStateStaysInThePast(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := limittest.Daily
		limit.Mode = mode
		checked.RunWithState(t, limit, 3, func(cc *checked.Cluster, dir string) {
			cc.Start(3)
			cc.Use(30)
			cc.StopAll(true)
			cc.StartAll(0)
			cc.Use(30)
			time.Sleep(6 * time.Second) // all is on disk
			for range 2 {
				for _, h := range cc.Hosts { // rolling
					h.Leave()
					time.Sleep(time.Second)
					h.Open()
					cc.WaitTogether(time.Minute, 3)
					time.Sleep(time.Second)
				}
			}
			// One crashes with a full file, and comes back to a cluster that went on.
			h := cc.Hosts[1]
			cc.Kill(cc.StateFiles(dir), h)
			time.Sleep(2 * time.Second)
			h.Open()
			cc.WaitTogether(time.Minute, 3)
			time.Sleep(3 * time.Second)
			cc.Drain(100, 100)
		})
	})
}
