package api_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// keyRecords returns the records of the logs of denials and usage as sorted lines.
func keyRecords(log *testlog.Log) (lines []string) {
	for _, r := range log.Find(slog.LevelInfo, "first", "last") {
		line := r.Message
		for _, name := range strings.Fields("limit key other_keys quota plan override dry_run cause requests " +
			"tokens charged refunded first last") {
			value, ok := r.Attrs[name]
			if at, isTime := value.(time.Time); isTime {
				value = at.Format("04:05")
			}
			if ok {
				line += fmt.Sprint(" ", name, "=", value)
			}
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

func TestADenialIsLoggedWithItsQuotaAndMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		n, ctx := testnode.Start(t, testnode.Config{Logger: log.Logger(), LogDenials: true}), t.Context()
		api := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Algorithm: jatah.FixedWindow,
			Plans:     map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(2)}},
			Overrides: []jatah.Override{{Key: "vip", Rate: jatah.PerDay(3)}}})
		trial := n.MustDefine(jatah.Limit{Name: "trial", Rate: jatah.PerDay(1), DryRun: true})
		time.Sleep(10 * time.Second)
		for range 5 {
			api.Take(ctx, jatah.Key("acme", "bob"), 1)
			api.Take(ctx, "vip", 1)
			limittest.Plan(t, api, "pro").Take(ctx, "ada", 1)
			limittest.With(t, api, jatah.Quota{Rate: jatah.PerDay(4)}).Take(ctx, "eve", 1)
			trial.Take(ctx, "ada", 1)
		}
		time.Sleep(49*time.Second + 950*time.Millisecond)
		api.Take(ctx, "vip", 1)
		expect.Equal(t, "records before the minute ends", keyRecords(&log), nil)
		time.Sleep(3 * time.Second)
		api.Take(ctx, "vip", 4)
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "records", keyRecords(&log), []string{
			"denied limit=api key=[acme bob] quota=1/d cause=quota requests=4 first=00:10 last=00:10",
			"denied limit=api key=ada quota=2/d plan=pro cause=quota requests=3 first=00:10 last=00:10",
			"denied limit=api key=eve quota=4/d cause=quota requests=1 first=00:10 last=00:10",
			"denied limit=api key=vip quota=3/d override=true cause=cost requests=1 first=01:02 last=01:02",
			"denied limit=api key=vip quota=3/d override=true cause=quota requests=3 first=00:10 last=00:59",
			"denied limit=trial key=ada quota=1/d, burst 1 dry_run=true cause=quota requests=4 first=00:10 last=00:10",
		})
	})
}

func TestUsageIsLoggedWithItsCorrections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		n, ctx := testnode.Start(t, testnode.Config{Logger: log.Logger(), LogUsage: true}), t.Context()
		api := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(100), Algorithm: jatah.FixedWindow})
		api.Take(ctx, "ada", 30)
		api.Wait(ctx, "ada", 20)
		api.Take(ctx, "ada", 60)
		api.Refund(ctx, "ada", 5)
		api.Charge(ctx, "ada", 7)
		for range 2 {
			api.Charge(ctx, "eve", math.MaxInt64)
		}
		expect.Is(t, "Undefine", n.Undefine("api"), nil)
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "records", keyRecords(&log), []string{
			"usage limit=api key=ada quota=100/d tokens=50 charged=7 refunded=5 first=00:00 last=00:00",
			"usage limit=api key=eve quota=100/d tokens=0 charged=9223372036854775807 refunded=0 first=00:00 last=00:00",
		})
	})
}

func TestTheUsageLogHasOnlyWhatARefundHasReturnedToAWindow(t *testing.T) {
	scale.SkipIfQuick(t)
	for _, rates := range [][]jatah.Rate{{jatah.PerDay(1000)}, {jatah.PerMinute(600), jatah.PerDay(1000)}} {
		synctest.Test(t, func(t *testing.T) {
			var log testlog.Log
			n, ctx := testnode.Start(t, testnode.Config{Logger: log.Logger(), LogUsage: true}), t.Context()
			api := n.MustDefine(jatah.Limit{Name: "api", Rates: rates, Algorithm: jatah.FixedWindow})
			time.Sleep(24*time.Hour - time.Minute)
			yesterday, at := api.Take(ctx, "late", 500), time.Now()
			time.Sleep(3 * time.Minute)
			api.Take(ctx, "late", 100)
			api.RefundTake(ctx, "late", 500, yesterday, at)
			api.Take(ctx, "large", 100)
			api.Refund(ctx, "large", 500)
			today, at := api.Take(ctx, "slow", 500), time.Now()
			time.Sleep(3 * time.Minute)
			api.RefundTake(ctx, "slow", 400, today, at)
			expect.Is(t, "Close", n.Close(), nil)
			expect.Equal(t, "usage of the second day", log.Count(slog.LevelInfo, "key=late", "tokens=100", "refunded=0"), 1)
			expect.Equal(t, "refunds of too much", log.Count(slog.LevelInfo, "key=large", "refunded=100"), 1)
			expect.Equal(t, "refunds within the day", log.Count(slog.LevelInfo, "key=slow", "refunded=400"), 1)
		})
	}
}

// The bucket has refilled during the call, so the refund returns nothing. The caller has still used only 100 tokens.
func TestTheUsageLogHasTheRefundOfALongCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		n := testnode.Start(t, testnode.Config{Logger: log.Logger(), LogUsage: true})
		api := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000)})
		api.Take(t.Context(), "ada", 500)
		time.Sleep(10 * time.Second)
		api.Refund(t.Context(), "ada", 400)
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "records", log.Count(slog.LevelInfo, "tokens=500", "refunded=400"), 1)
	})
}

func TestNoTwoKeysLookTheSameInTheLog(t *testing.T) {
	keys := []string{jatah.Key("Acme Inc", "bob"), jatah.Key("Acme", "Inc bob"), jatah.Key("Acme", "Inc", "bob"),
		"[Acme Inc bob]", "\xfe", "\xff", "\ufffd"}
	var log bytes.Buffer
	for _, handler := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
		synctest.Test(t, func(t *testing.T) {
			log.Reset()
			n := testnode.Start(t, testnode.Config{Logger: slog.New(handler), LogUsage: true})
			api := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(5)})
			for _, key := range keys {
				api.Take(t.Context(), key, 1)
			}
			expect.Is(t, "Close", n.Close(), nil)
			records := map[string]bool{}
			for line := range strings.Lines(strings.ReplaceAll(log.String(), `\ufffd`, "\ufffd")) {
				if strings.Contains(line, "refunded") {
					records[line] = true
				}
			}
			expect.Equal(t, "different records in "+log.String(), len(records), len(keys))
		})
	}
}

func TestALevelThatHidesTheUsageLogIsReportedOnce(t *testing.T) {
	for level, want := range map[slog.Level]int{slog.LevelInfo: 0, slog.LevelWarn: 1, slog.LevelError: 1} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: level}))
			n := testnode.Start(t, testnode.Config{Logger: logger, LogUsage: true})
			api := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(100)})
			for range 3 {
				api.Take(t.Context(), "acme", 7)
				time.Sleep(time.Minute)
			}
			expect.Is(t, "Close", n.Close(), nil)
			expect.Equal(t, "reports at "+level.String(), strings.Count(log.String(), "lower it to INFO"), want)
		})
	}
}

// A key of 1024 bytes counts as nine.
func TestAFloodOfKeysIsSummedInOneRecord(t *testing.T) {
	scale.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		n := testnode.Start(t, testnode.Config{Logger: log.Logger(), LogDenials: true})
		closed := n.MustDefine(jatah.Limit{Name: "closed", Rate: jatah.PerDay(0)})
		const fit = 100_000 / 9
		for i := range fit + 500 {
			closed.Take(t.Context(), fmt.Sprintf("%01024d", i), 1)
		}
		time.Sleep(61 * time.Second)
		expect.Equal(t, "records of keys", log.Count(slog.LevelInfo, "key", "requests=1"), fit)
		expect.Equal(t, "records of the rest", log.Count(slog.LevelInfo, "limit=closed", "other_keys", "requests=500"), 1)
		closed.Take(t.Context(), "ada", 1)
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "records in the next minute", log.Count(slog.LevelInfo, "key=ada"), 1)
	})
}
