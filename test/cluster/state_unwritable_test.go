package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// fillDisk makes each write of the keys of node n1 fail, until free is called.
func fillDisk(t *testing.T, dir string) (free func()) {
	inTheWay := filepath.Join(dir, "n1.state.tmp")
	expect.Is(t, "MkdirAll", os.MkdirAll(filepath.Join(inTheWay, "x"), 0o700), nil)
	return func() { os.RemoveAll(inTheWay) }
}

func TestALoneServerThatCannotSaveDoesNotStart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cfg := testnode.Config{Node: "n1", StateDir: t.TempDir()}
		leaveUsageAndBlock(t, cfg.StateDir, "n1")
		free := fillDisk(t, cfg.StateDir)
		_, err := testnode.TryOpen(t.Context(), cfg)
		expect.ErrorSays(t, "standalone", err, jatah.ErrConfig, "state_dir: none")
		_, err = testnode.NewCluster(t, 1).TryOpen(1, cfg)
		expect.ErrorSays(t, "with a cluster port", err, jatah.ErrConfig, "state_dir: none")

		free()
		_, l, _ := openWithState(t, cfg.StateDir, "n1")
		expect.Equal(t, "remaining once there is space", limittest.Peek(t, l, "k").Remaining, 60)
	})
}

func TestAMemberThatCannotSaveStartsAndIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cfg := testnode.Config{StateDir: t.TempDir()}
		fillDisk(t, cfg.StateDir)
		report, _ := testnode.StartCluster(t, 2, cfg).Node(2).Inspect().Doctor(t.Context())
		isAboutState := func(f inspect.Finding) bool { return f.Check == "state" && slices.Contains(f.Nodes, "n1") }
		if !slices.ContainsFunc(report.Findings, isAboutState) {
			t.Errorf("the doctor has found %v", report.Findings)
		}
	})
}
