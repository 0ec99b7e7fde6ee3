package cluster_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestALossLastsUntilTheSlowestQuotaHasRefilled(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	daily := jatah.Limit{Name: "daily", Rate: jatah.PerDay(100)}
	// requestDaily takes under a daily quota that only the requests of the last peer name, from keys of some owners.
	requestDaily := func(t *testing.T, peers []instance, owners ...instance) {
		l := peers[4].withRate(t, daily.Rate)
		for i := range 20 {
			key := fmt.Sprint("customer", i)
			owner := limittest.Peek(t, peers[4].Limiter, key).Owner
			if slices.ContainsFunc(owners, func(in instance) bool { return in.node.Name() == owner }) {
				l.Take(t.Context(), key, 10)
			}
		}
	}
	for _, c := range scale.Rows(2, []struct {
		name      string
		use       func(t *testing.T, peers []instance)
		survivors int
		lasts     bool
	}{
		{"short counts", func(t *testing.T, peers []instance) { peers[0].Take(t.Context(), "ada", 5) }, 3, false},
		{"a daily limit of the crashed nodes", func(t *testing.T, peers []instance) {
			mustDefine(t, peers[4].node, daily)
			time.Sleep(3 * time.Second)
		}, 3, true},
		{"a daily quota in requests", func(t *testing.T, peers []instance) { requestDaily(t, peers, peers[0]) }, 3, true},
		{"a daily limit", func(t *testing.T, peers []instance) { mustDefine(t, peers[0].node, daily) }, 3, true},
		{"short counts, and no majority for a minute", func(*testing.T, []instance) {}, 2, false},
	}...) {
		t.Run(c.name, func(t *testing.T) {
			withPeers(t, 5, []jatah.Limit{perTenSeconds(30)}, func(t *testing.T, f *fleet, peers []instance) {
				c.use(t, peers)
				for _, p := range peers[c.survivors:] {
					f.Crash(p.host)
				}
				if c.survivors < 3 {
					time.Sleep(70 * time.Second)
					f.Restart(3)
				}
				lost := func() (sum inspect.Loss) {
					for _, node := range f.Nodes() {
						sum = sum.Plus(node.Inspect().Info().Loss)
					}
					return sum
				}
				time.Sleep(20 * time.Second)
				want := lost().Partitions
				expect.InRange(t, "lost partitions", want, 1, 256)
				expect.InRange(t, "errors in the log", f.log.Count(slog.LevelError, "partitions"), 1, 3)
				if !c.lasts {
					want = 0
				}
				time.Sleep(time.Minute)
				expect.Equal(t, "lost partitions a minute later", lost().Partitions, want)
				expect.Equal(t, "a problem", len(problemsOf(t, peers[0].node, "loss")) > 0, c.lasts)
			})
		})
	}
}
