package api_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/limitsfile"
)

var monthlyCalls = jatah.Limit{Name: "calls", Rate: jatah.PerMonth(1000), Algorithm: jatah.FixedWindow,
	Calendar: jatah.CalendarMonth}

// embed starts a node as a program does. Package testnode would give it a StateDir.
func embed(t *testing.T, cfg jatah.Config) *jatah.Node {
	t.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	node, err := jatah.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}

func TestAQuotaOfMoreThanADayNeedsAStateDir(t *testing.T) {
	namesCure := func(err error) bool { return strings.Contains(fmt.Sprint(err), "`StateDir: \"none\"`") }
	node, day := embed(t, jatah.Config{}), jatah.PerDay(9)
	for _, l := range []jatah.Limit{
		monthlyCalls,
		{Name: "bucket", Rate: jatah.Per(9, 25*time.Hour)},
		{Name: "rates", Rates: []jatah.Rate{day, jatah.PerMonth(99)}},
		{Name: "plan", Rate: day, Plans: map[string]jatah.Quota{"trial": {Rate: jatah.PerMonth(9)}}},
	} {
		_, defined := node.Define(l)
		_, redefined := node.Redefine(l)
		for _, err := range []error{defined, redefined} {
			if !errors.Is(err, jatah.ErrInvalidLimit) || !namesCure(err) {
				t.Errorf("%s: got %v, want the line that cures it", l.Name, err)
			}
		}
	}
	expect.Equal(t, "limits", len(node.Limits()), 0)

	file := filepath.Join(t.TempDir(), "limits.yaml")
	expect.Is(t, "WriteFile", os.WriteFile(file, []byte("limits: [{name: calls, rate: 9/month}]"), 0o600), nil)
	if _, err := limitsfile.Start(t.Context(), jatah.Config{}, file); !namesCure(err) {
		t.Errorf("a file of limits: got %v, want the line that cures it", err)
	}
}

func TestANodeWithoutAStateDirTakesDailyQuotasAndWhatOthersDefine(t *testing.T) {
	node, ctx, month := embed(t, jatah.Config{}), t.Context(), jatah.PerMonth(9)
	// Across a change to winter time, this window lasts 25 hours.
	node.MustDefine(jatah.Limit{Name: "daily", Rate: jatah.PerDay(9), Algorithm: jatah.FixedWindow,
		Calendar: jatah.CalendarDay, Timezone: "Europe/Berlin"})
	api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 30,
		Overrides: []jatah.Override{{Key: "listed", Rate: month}}})
	_, err := api.With(jatah.Quota{Rate: month})
	expect.Is(t, "With", err, nil)
	expect.Is(t, "SetOverride", node.SetOverride(ctx, "api", jatah.Override{Key: "ada", Rate: month}), nil)
	_, err = node.Publish(ctx, monthlyCalls)
	expect.Is(t, "Publish", err, nil)
}

func TestServersAndInstancesTakeAMonthlyQuotaWithoutAStateDir(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 1, testnode.Config{Limits: []jatah.Limit{monthlyCalls}})
		for i, dir := range []string{"", "none"} {
			instance := embed(t, jatah.Config{Servers: testnode.Addrs(1), StateDir: dir,
				Transport: testnode.Transport(t, c.Net, testnode.Addr(2+i))})
			instance.MustDefine(monthlyCalls)
		}
	})
}

func TestAMonthlyQuotaStartsAgainOnlyUnderNone(t *testing.T) {
	t.Chdir(t.TempDir())
	for dir, want := range map[string]int{"state": 1, "none": 3, "None": 3} {
		t.Setenv("JATAH_STATE_DIR", dir)
		synctest.Test(t, func(t *testing.T) {
			passed := 0
			for range 3 {
				cfg, err := jatah.ConfigFromEnv()
				expect.Is(t, "ConfigFromEnv", err, nil)
				node := embed(t, cfg)
				if node.MustDefine(monthlyCalls).Take(t.Context(), "acme", 1000).OK {
					passed++
				}
				expect.Is(t, "Close", node.Close(), nil)
			}
			expect.Equal(t, "whole quotas with "+dir, passed, want)
		})
	}
	made, _ := filepath.Glob("*")
	expect.Equal(t, "directories", made, []string{"state"})
}
