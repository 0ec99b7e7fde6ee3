package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/limitsfile"
)

func save(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestStartRejectsBadInput(t *testing.T) {
	t.Chdir(t.TempDir())
	save(t, "bad.yaml", "limits:\n- {name: api, rate: 5}")
	save(t, "empty.yaml", "")
	for path, want := range map[string]string{
		"": "path", "missing.yaml": "missing.yaml", "bad.yaml": "bad.yaml:2:21", "empty.yaml": "is missing",
	} {
		if _, err := limitsfile.Start(t.Context(), jatah.Config{}, path); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Start(%q): got %v, want an error with %q", path, err, want)
		}
	}
}

func TestTheLimitsFollowTheFile(t *testing.T) {
	const server = "http: 0.0.0.0:1\ntokens_file: none\ncluster: {bind: 0.0.0.0:2, secret_file: none}\n" +
		"trusted_proxies: 1\nenvoy: {config: [none]}\nedge: {rules: [{name: r, limits: [{limit: api, key: address}]}]}\n"
	t.Chdir(t.TempDir())
	save(t, "jatah.yaml", server+"limits: [{name: api, rate: 1/h, dry_run: true}]")
	save(t, "more.yaml", "limits: [{name: api, rate: 3/h}]")
	synctest.Test(t, func(t *testing.T) {
		log := &testlog.Log{}
		ctx, cancel := context.WithCancel(t.Context())
		node, err := limitsfile.Start(ctx, jatah.Config{Logger: log.Logger()}, "jatah.yaml")
		cancel() // it bounds only the start
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		if got := node.Limits(); !got[0].DryRun || !strings.Contains(log.String(), "tokens_file, trusted_proxies") {
			t.Errorf("got %+v and the log %s, want a dry run and a warning of the ignored settings", got, log)
		}
		node.Inspect().AddChecks(func() []inspect.Finding { return nil }) // must not displace those of the reloader
		time.Sleep(time.Millisecond)                                      // no step coincides with a poll
		for _, step := range []struct {
			file, rate string
			rejected   bool
		}{
			{server, "1/h", true},
			{"limits:", "1/h", true},
			{"limits: [{name: api, rate: 2/h}]", "2/h", false},
			{"limits: [{name: api, ra", "2/h", true},
			{"limits_dir: .", "3/h", false},
			{"limits: []", "", false},
		} {
			logged := log.Count(slog.LevelError)
			save(t, "jatah.yaml", step.file)
			time.Sleep(2 * time.Second)
			rate := ""
			for _, l := range node.Limits() {
				rate = l.Rate.String()
			}
			if rate != step.rate {
				t.Errorf("%q: got the rate %q, want %q", step.file, rate, step.rate)
			}
			d, err := node.Inspect().Doctor(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for where, got := range map[string]bool{
				"log":     log.Count(slog.LevelError) > logged,
				"metrics": testnode.Internal(node).Inspect().FullStats().Reloads.Failing,
				"doctor":  strings.Contains(fmt.Sprint(d.Findings), "reload"),
			} {
				if got != step.rejected {
					t.Errorf("%q: a problem in the %s: got %v, want %v", step.file, where, got, step.rejected)
				}
			}
		}
	})
}
