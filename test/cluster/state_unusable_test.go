package cluster_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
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

// leaveUsageAndBlock runs a standalone node, which takes 40 tokens of the key k, and blocks the key evil.
func leaveUsageAndBlock(t *testing.T, dir, name string) {
	t.Helper()
	n, l, _ := openWithState(t, dir, name)
	l.Take(t.Context(), "k", 40)
	limittest.SetOverride(t, n, perDay.Name, jatah.Override{Key: "evil", Block: true})
	expect.Is(t, "Close", n.Close(), nil)
}

func embedWithState(t *testing.T, dir, name string) (*jatah.Node, *jatah.Limiter, *testlog.Log) {
	t.Helper()
	log := &testlog.Log{}
	n, err := jatah.Start(t.Context(), jatah.Config{Node: name, StateDir: dir, Logger: log.Logger()})
	must(t, err)
	t.Cleanup(func() { n.Close() })
	return n, n.MustDefine(perDay), log
}

// editFile changes a file, and returns its new contents.
func editFile(t *testing.T, path string, edit func([]byte) []byte) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		data = edit(data)
		err = os.WriteFile(path, data, 0o600)
	}
	must(t, err)
	return data
}

func wantFile(t *testing.T, what, pattern string, want []byte) {
	t.Helper()
	paths, _ := filepath.Glob(pattern)
	if len(paths) != 1 {
		t.Errorf("%s: %s matches %v, want one file", what, pattern, paths)
	} else if got, err := os.ReadFile(paths[0]); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: %s has changed: %v", what, paths[0], err)
	}
}

func replacing(old, with string) func([]byte) []byte {
	return func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(with), 1) }
}

func flipBit(b []byte) []byte {
	b[len(b)-40] ^= 4
	return b
}

var fileFaults = map[string]struct {
	edit func([]byte) []byte
	says string
}{
	"torn":            {func(b []byte) []byte { return b[:len(b)-5] }, "checksum ... backup"},
	"empty":           {func([]byte) []byte { return nil }, "header ... backup"},
	"one bit":         {flipBit, "checksum ... backup"},
	"not ours":        {func([]byte) []byte { return bytes.Repeat([]byte("x"), 1<<16) }, "header"},
	"a header only":   {func(b []byte) []byte { return b[:bytes.IndexByte(b, '\n')+1] }, "truncated"},
	"a later version": {replacing(`"version":5`, `"version":6`), "version 6 ... version 5 ... release"},
	"another cluster": {replacing(`"cluster":"jatah"`, `"cluster":"blue"`), `"blue" ... "jatah" ... cluster.name`},
}

func TestAServerDoesNotStartEmptyBesideAnUnusableFile(t *testing.T) {
	scale.SkipIfQuick(t)
	for fault, c := range fileFaults {
		for _, file := range []string{"n1.state", "n1.limits"} {
			for _, name := range []string{"n1", "new"} {
				if fault == "another cluster" && file == "n1.limits" && name == "new" {
					continue // beside usable keys, this is the file of a neighbour
				}
				dir, what := t.TempDir(), fault+" in "+file+" at "+name
				leaveUsageAndBlock(t, dir, "n1")
				path := filepath.Join(dir, file)
				data := editFile(t, path, c.edit)
				cfg := testnode.Config{Node: name, StateDir: dir, Logger: slog.New(slog.DiscardHandler)}
				for range 2 { // a supervisor tries again
					_, err := testnode.TryOpen(t.Context(), cfg)
					expect.ErrorSays(t, what, err, jatah.ErrConfig, path+" ... "+c.says+" ... move "+path)
				}
				wantFile(t, what, path, data)

				expect.Is(t, what, os.Remove(path), nil) // as the error says
				n, l, _ := openWithState(t, dir, name)
				expect.Equal(t, what+": the block stays", l.Take(t.Context(), "evil", 1).Blocked, file == "n1.state")
				expect.Equal(t, what+": the usage stays", limittest.Peek(t, l, "k").Remaining == 60, file == "n1.limits")
				n.Close()
			}
		}
	}
}

// A deployment that overlaps leaves the files of the predecessor, which are soon outdated.
func TestAnOlderFileDoesNotMakeUpForAnUnusableOne(t *testing.T) {
	for damaged, starts := range map[string]bool{"old.state": true, "last.state": false} {
		dir := t.TempDir()
		old, _, _ := openWithState(t, dir, "old")
		last, _, _ := openWithState(t, dir, "last")
		old.Close()
		last.Close()
		editFile(t, filepath.Join(dir, damaged), flipBit)
		cfg := testnode.Config{Node: "new", StateDir: dir, Logger: slog.New(slog.DiscardHandler)}
		for range 2 { // a supervisor tries again
			n, err := testnode.TryOpen(t.Context(), cfg)
			expect.Equal(t, "starts beside a damaged "+damaged, err == nil, starts)
			if err == nil {
				n.Close()
			}
		}
	}
}

func TestAnEmbeddedNodeKeepsAnUnusableFileAndReportsIt(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for fault, c := range fileFaults {
		for name, kept := range map[string]string{"n1": "/n1.state.bad-*", "new": "/n1.state"} {
			dir, what := t.TempDir(), fault+" at "+name
			synctest.Test(t, func(t *testing.T) {
				leaveUsageAndBlock(t, dir, "n1")
				data := editFile(t, dir+"/n1.state", c.edit)
				n, l, _ := embedWithState(t, dir, name)
				expect.Equal(t, what+": remaining", limittest.Peek(t, l, "k").Remaining, 100)
				expect.Equal(t, what+": the block stays", l.Take(t.Context(), "evil", 1).Blocked, true)
				p := problemsOf(t, n, "state")
				if len(p) != 1 || !expect.InOrder(p[0].Problem+p[0].Advice, "n1.state ... "+c.says) {
					t.Errorf("%s: the doctor reports %v", what, p)
				}
				if name == "n1" {
					n.Close()
					n, _, _ = embedWithState(t, dir, name)
					expect.Equal(t, what+": problems after a restart", len(problemsOf(t, n, "state")), 1)
				}
				time.Sleep(time.Minute)
				wantFile(t, what, dir+kept, data)
				paths, _ := filepath.Glob(dir + kept)
				expect.Is(t, what, os.Remove(paths[0]), nil)
				expect.Equal(t, what+": problems without the file", len(problemsOf(t, n, "state")), 0)
			})
		}
	}
}

// Three servers stop together, and some of them cannot use their files afterwards.
func TestAServerWithAnUnusableFileServesOnlyIfOthersHaveItsKeys(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for _, c := range []struct {
		pattern, cluster string
		serves           bool
	}{
		{"n1.*", "", true}, {"n1.limits", "", true},
		{"n[12].state", "", false}, // the two had both copies of some keys
		{"n?.*", "", false}, {"n?.limits", "", false}, {"none", "renamed", false},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			cfg := testnode.Config{StateDir: dir, Limits: []jatah.Limit{perDay}, Secret: limittest.Secret(1)}
			first := testnode.StartCluster(t, 3, cfg)
			first.Take(1, perDay.Name, "k", 40)
			limittest.SetOverride(t, first.Node(1), perDay.Name, jatah.Override{Key: "evil", Block: true})
			time.Sleep(2 * stateInterval)
			first.StopTogether(0, 1, 2, 3)
			damaged, _ := filepath.Glob(filepath.Join(dir, c.pattern))
			for _, path := range slices.DeleteFunc(damaged, func(p string) bool { return filepath.Ext(p) == ".lock" }) {
				editFile(t, path, flipBit)
			}
			keys, _ := os.ReadFile(dir + "/n1.state")

			next := testnode.NewCluster(t, scale.FirstSeed())
			cfg.Join, cfg.Cluster = testnode.Addrs(3), c.cluster
			nodes := make([]*jatah.Node, 3)
			testnode.Concurrently(len(nodes), func(i int) { nodes[i], _ = next.TryOpen(i+1, cfg) })
			time.Sleep(5 * time.Second)
			expect.Equal(t, c.pattern+": refuses calls", testnode.Internal(nodes[0]).AwaitsCluster(), !c.serves)
			if c.serves {
				l := limittest.Resolve(nodes[0], perDay.Name)
				expect.Is(t, "Ready", nodes[0].Ready(), nil)
				expect.Equal(t, "remaining", limittest.Peek(t, l, "k").Remaining, 60)
				expect.Equal(t, "blocked", l.Take(t.Context(), "evil", 1).Blocked, true)
				expect.InRange(t, "problems", len(problemsOf(t, nodes[1], "state")), 1, 2)
				return
			}
			time.Sleep(30 * time.Second)
			if c.pattern == "n[12].state" {
				nodes = nodes[:2]
			}
			for _, n := range nodes {
				expect.ErrorSays(t, c.pattern, testnode.Internal(n).Err(), jatah.ErrConfig, "cannot be used ... move")
				n.Close()
			}
			wantFile(t, c.pattern, dir+"/n1.state", keys)
		})
	}
}
