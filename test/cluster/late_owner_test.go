package clustertest

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Under this fallback no take skips the owner, and each of them times out instead.
func TestAnOwnerAtWhichTakesTimeOutIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 3,
			jatah.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(1000), Fallback: jatah.FallbackDeny}}})
		time.Sleep(time.Second)
		delayPacketsTo(t, c, 2, ms(120))
		for i := range 100 {
			limiterAt(c.Node(1), "api").Take(t.Context(), fmt.Sprint(i), 1)
			time.Sleep(ms(30))
		}
		wantFinding(t, c.Node(3), "forwards", false, "n2 ... late ... at n1")
	})
}

func TestALateOwnerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		c := testnode.StartCluster(t, 3, jatah.Config{Logger: log.Logger(),
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(1000)}}})
		n1 := c.Node(1)
		load := func(span time.Duration) {
			var takes sync.WaitGroup
			for i := range int(span / ms(10)) {
				takes.Go(func() { limiterAt(n1, "api").Take(t.Context(), fmt.Sprint(i), 1) })
				time.Sleep(ms(10))
			}
			takes.Wait()
		}
		skipped := func() uint64 { return n1.Inspect().Stats().Forward.Late }
		load(time.Second)

		// An owner that is cut off looks late at first, but more CPU would not help it.
		c.Net.Isolate(testnode.Addr(3))
		load(time.Second)
		c.Net.Heal()
		load(3 * time.Second)
		before := skipped()
		if before == 0 {
			t.Error("no take has skipped the isolated owner")
		}
		wantWarnings(t, &log, "member", 0, "answers late")
		wantFinding(t, n1, "forwards", false, "")

		delayPacketsTo(t, c, 2, ms(120))
		load(6 * time.Second)
		if skipped() == before {
			t.Error("no take has skipped the late owner")
		}
		wantWarnings(t, &log, "member=n2", 1, "answers late ... CPU ... hybrid ... wan")
		wantFinding(t, c.Node(3), "forwards", false, "n2 ... late ... at n1 ... CPU ... hybrid ... wan")

		delayPacketsTo(t, c, 2, 0)
		time.Sleep(time.Minute + 2*time.Second)
		wantWarnings(t, &log, "member", 1, "answers late")
		wantFinding(t, c.Node(3), "forwards", false, "")
	})
}
