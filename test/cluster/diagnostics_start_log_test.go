package cluster_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestStartLogsWhatRuns(t *testing.T) {
	t.Parallel()
	running, absent := testnode.Addrs(1), testnode.AddrsOf(9)
	for name, c := range map[string]struct {
		cfg            testnode.Config
		message, attrs string
	}{
		"alone":             {testnode.Config{}, "started alone", "node=app"},
		"peer":              {testnode.Config{Join: running}, "started as a peer", "address=10.0.0.2:7946 members=2"},
		"peer without Join": {testnode.Config{}, "started as a peer", "join=[] members=1"},
		"instance":          {testnode.Config{Servers: running}, "started as an instance", "servers=[10.0.0.1:7946]"},
		"no server answers": {testnode.Config{Servers: absent}, "started as an instance", "node servers"},
	} {
		simulateCase(t, name, func(t *testing.T) {
			var log testlog.Log
			c.cfg.Node, c.cfg.Logger = "app", slog.New(log.Handler())
			if name != "alone" {
				others := testnode.StartCluster(t, 1, testnode.Config{})
				c.cfg.Transport = testnode.Transport(t, others.Net, testnode.Addr(2))
			}
			node, err := testnode.TryStart(t.Context(), c.cfg)
			must(t, err)
			found := log.Find(slog.LevelInfo, strings.Fields(c.attrs)...)
			node.Close()

			if len(found) != 1 || !strings.HasPrefix(found[0].Message, c.message) {
				t.Errorf("want one line %q with %s, got:\n%s", c.message, c.attrs, &log)
			}
			for _, level := range []slog.Level{slog.LevelInfo, slog.LevelWarn, slog.LevelError} {
				expect.Equal(t, "lines with the label", log.Count(level, "library=jatah"), log.Count(level))
			}
		})
	}
}
