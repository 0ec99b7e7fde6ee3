package cluster_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// In a container, each start has a new host name.
func TestABlockIsFoundUnderANewName(t *testing.T) {
	scale.SkipIfQuick(t)
	for what, fault := range map[string]func(dir string){
		"without the keys":    func(dir string) { os.Remove(dir + "/a.state") },
		"beside damaged keys": func(dir string) { editFile(t, dir+"/a.state", flipBit) },
		"after a run on a full disk": func(dir string) {
			for _, tmp := range []string{"b.limits.tmp", "b.state.tmp"} { // a directory in the way fails every write
				os.MkdirAll(filepath.Join(dir, tmp, "x"), 0o700)
				defer os.RemoveAll(filepath.Join(dir, tmp))
			}
			b, _, _ := embedWithState(t, dir, "b")
			b.Close()
		},
	} {
		dir := t.TempDir()
		leaveUsageAndBlock(t, dir, "a")
		fault(dir)
		for _, name := range []string{"c", "d"} {
			n, l, _ := embedWithState(t, dir, name)
			expect.Equal(t, what+": blocked at "+name, l.Take(t.Context(), "evil", 1).Blocked, true)
			n.Close()
		}
		left, _ := filepath.Glob(dir + "/[b-z]*.limits")
		expect.Equal(t, what+": files", left, []string{filepath.Join(dir, "d.limits")})
		_, err := os.Stat(dir + "/a.limits")
		expect.Equal(t, what+": a.limits stays", err == nil, what == "beside damaged keys")
	}
}

// A deployment starts the new container before it stops the old one.
func TestANewNodeCopiesTheFilesOfAPredecessorThatStopsSoon(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for what, c := range map[string]struct {
		isNew, copies bool
		overlap       time.Duration
	}{
		"a predecessor":            {true, true, time.Minute},
		"a neighbour that stays":   {true, false, 6 * time.Minute},
		"a node with its own file": {false, false, time.Minute},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			a, atA, _ := embedWithState(t, dir, "a")
			if !c.isNew {
				b, _, _ := embedWithState(t, dir, "b")
				b.Close()
			}
			atA.Take(t.Context(), "k", 30)
			time.Sleep(2 * stateInterval)
			_, l, log := embedWithState(t, dir, "b")
			expect.Equal(t, what+": warns", log.Count(slog.LevelWarn, "held_by=a") == 1, c.isNew)
			time.Sleep(c.overlap)
			expect.Equal(t, what+": remaining while a runs", limittest.Peek(t, l, "k").Remaining, 100)
			atA.Take(t.Context(), "k", 10)
			limittest.SetOverride(t, a, perDay.Name, jatah.Override{Key: "evil", Block: true})
			a.Close()

			time.Sleep(time.Second)
			expect.Equal(t, what+": has the usage", limittest.Peek(t, l, "k").Remaining == 60, c.copies)
			expect.Equal(t, what+": has the block", l.Take(t.Context(), "evil", 1).Blocked, c.copies)
			time.Sleep(2 * time.Minute)
			_, atA, _ = embedWithState(t, dir, "a")
			expect.Equal(t, what+": remaining when a returns", limittest.Peek(t, atA, "k").Remaining, 60)
			expect.Equal(t, what+": blocked when a returns", atA.Take(t.Context(), "evil", 1).Blocked, true)
		})
	}
}

// Each deployment has a new name, and starts before its predecessor stops.
func TestADeploymentUndoesNoResetRefundOrRemoval(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	daily := jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow}
	block := jatah.Override{Key: "evil", Block: true}
	for _, lifetime := range []time.Duration{time.Second, 10 * time.Minute} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			var node *jatah.Node
			deploy := func(name string) *jatah.Limiter {
				next, _, _ := embedWithState(t, dir, name)
				l := next.MustDefine(daily)
				time.Sleep(10 * time.Second)
				if node != nil {
					expect.Is(t, "Close", node.Close(), nil)
				}
				node = next
				time.Sleep(lifetime)
				return l
			}
			l, ctx := deploy("a"), t.Context()
			l.Take(ctx, "reset", 1000)
			l.Take(ctx, "refunded", 900)
			l.Take(ctx, "kept", 7)
			limittest.SetOverride(t, node, daily.Name, block)
			l = deploy("b")
			expect.Is(t, "Reset", l.Reset(ctx, "reset"), nil)
			l.Refund(ctx, "refunded", 800)
			expect.Is(t, "RemoveOverride", node.RemoveOverride(ctx, daily.Name, block), nil)
			if lifetime == time.Second { // the third node finds no running predecessor
				node.Close()
			}
			for _, name := range []string{"c", "d"} {
				l = deploy(name)
				for key, want := range map[string]int64{"reset": 0, "refunded": 100, "kept": 7} {
					expect.Equal(t, key+" at "+name, limittest.Peek(t, l, key).Spent, want)
				}
				expect.Equal(t, "blocked at "+name, l.Take(ctx, "evil", 1).Blocked, false)
			}
			left, _ := filepath.Glob(dir + "/[ab].[sl][ti]*")
			expect.Equal(t, "files of the first two nodes", len(left), 0)
		})
	}
}

// The neighbour is away for long, and returns. Later it is replaced itself.
func TestANeighbourWhoseFilesWereCopiedKeepsThem(t *testing.T) {
	dir := t.TempDir()
	simulate(t, func(t *testing.T) {
		a, l, _ := embedWithState(t, dir, "a")
		l.Take(t.Context(), "k", 40)
		limittest.SetOverride(t, a, perDay.Name, jatah.Override{Key: "evil", Block: true})
		embedWithState(t, dir, "b")
		a.Close()
		time.Sleep(11 * time.Minute)
		for _, name := range []string{"a", "a2"} {
			a, l, _ = embedWithState(t, dir, name)
			expect.Equal(t, "remaining at "+name, limittest.Peek(t, l, "k").Remaining, 60)
			expect.Equal(t, "blocked at "+name, l.Take(t.Context(), "evil", 1).Blocked, true)
			a.Close()
		}
	})
}

// A member that stops later may return, and then needs its file for its shares of mode split.
func TestANodeLooksForOrphansOnlyAfterItsStart(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		c := testnode.StartCluster(t, 2, testnode.Config{StateDir: dir})
		time.Sleep(70 * time.Second)
		c.Node(2).Close()
		time.Sleep(70 * time.Second)
		_, err := os.Stat(filepath.Join(dir, "n2.state"))
		expect.Is(t, "the file of n2", err, nil)
	})
}
