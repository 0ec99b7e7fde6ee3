package clustertest

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestADecisionPrintsItsMeaning(t *testing.T) {
	for want, d := range map[string]jatah.Decision{
		"allowed, 3 left":                    {OK: true, Remaining: 3},
		"allowed after 2s, 0 left":           {OK: true, Delay: 2 * time.Second},
		"allowed only by dry run":            {OK: true, DryRun: true, RetryAfter: jatah.Never},
		"allowed without a check":            {OK: true, Source: jatah.SourceAllow},
		"denied, retry after 1ms":            {RetryAfter: 1},
		"denied, waiting will not help":      {RetryAfter: jatah.Never},
		"denied by fallback, retry after 1s": {RetryAfter: time.Second, Source: jatah.SourceDeny},
		"jatah: the node is closed":          {Err: jatah.ErrClosed},
	} {
		if got := fmt.Sprintf("%v|%+v|%s", d, d, &d); got != want+"|"+want+"|"+want {
			t.Errorf("got %s, want %q three times", got, want)
		}
		var log strings.Builder
		slog.New(slog.NewJSONHandler(&log, nil)).Info("", "d", d)
		slog.New(slog.NewTextHandler(&log, nil)).Info("", "d", d)
		if strings.Count(log.String(), want) != 2 {
			t.Errorf("the log has %s, want %q twice", &log, want)
		}
	}
}

func TestErrorsComeWithoutAWait(t *testing.T) {
	alone(t, jatah.Limit{Name: "api", Rate: jatah.PerHour(5)}, func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		ctx := t.Context()
		check := func(key string, cost int64, want error) {
			t.Helper()
			reqs := []jatah.Request{{Limiter: api, Key: key, Cost: cost}}
			all := n.TakeAll(ctx, reqs)
			waited := api.Wait(ctx, key, cost)
			_, reserved := api.Reserve(ctx, key, cost, 0)
			for call, d := range map[string]jatah.Decision{
				"Take": api.Take(ctx, key, cost), "Wait": waited, "Reserve": reserved,
				"Refund": api.Refund(ctx, key, cost), "Charge": api.Charge(ctx, key, cost),
				"Batch": n.Batch(ctx, reqs)[0], "TakeAll": all.Decisions[0],
				"Result": {OK: all.OK, RetryAfter: all.RetryAfter, Err: all.Err},
			} {
				what := fmt.Sprintf("%s(%.10q, %d)", call, key, cost)
				expect.Has(t, what, d, expect.Values{"OK": false, "RetryAfter": 0, "Err": want})
				if !strings.HasPrefix(d.String(), "jatah: ") {
					t.Errorf("%s prints %q, want the package's prefix", what, d)
				}
			}
		}
		check("", 1, jatah.ErrInvalid)
		check(strings.Repeat("k", 1025), 1, jatah.ErrInvalid)
		check("k", -1, jatah.ErrInvalid)
		p, d := api.Acquire(ctx, "k", 0)
		expect.Equal(t, "the permit", p, nil)
		expect.Has(t, "Acquire", d, expect.Values{"RetryAfter": 0, "Err": jatah.ErrInvalid})
		wantOK(t, "bad calls have cost tokens", api.Take(ctx, "k", 5))
		n.Close()
		check("other", 1, jatah.ErrClosed)
	})
}

func TestDoneIsClosedByClose(t *testing.T) {
	alone(t, jatah.Limit{Name: "api", Rate: jatah.PerHour(5)}, func(t *testing.T, n *jatah.Node, _ *jatah.Limiter) {
		if err := n.Err(); err != nil {
			t.Errorf("while the node runs: %v", err)
		}
		go n.Close()
		<-n.Done()
		if !errors.Is(n.Err(), jatah.ErrClosed) || n.WaitReady(t.Context()) == nil {
			t.Errorf("after Close: %v, %v", n.Err(), n.WaitReady(t.Context()))
		}
	})
}

func TestMembersSeeEachOthersAddresses(t *testing.T) {
	inCluster(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerHour(5)}, 1, func(cc *checkedCluster) {
		cc.tune = func(c *jatah.Config) { c.HTTP = c.Node + ":80" }
		cc.nodes.Server = func(name string) testnode.ServerConfig { return testnode.ServerConfig{Redis: name + ":6379"} }
		cc.start(2)
		for _, m := range cc.hosts[0].node().Inspect().Info().Members {
			expect.Has(cc.t, m.Name, m, expect.Values{"HTTP": m.Name + ":80", "Redis": m.Name + ":6379"})
		}
	})
}
