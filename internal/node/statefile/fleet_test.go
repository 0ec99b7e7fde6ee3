package statefile_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/node/statefile"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var daily = jatah.Limit{Name: "daily", Rate: jatah.Per(100, 24*time.Hour), Algorithm: jatah.FixedWindow}

// fleet is a cluster in virtual time whose nodes share a directory.
type fleet struct {
	*testing.T
	cluster *testnode.Cluster
	dir     string
	keys    int

	interval  time.Duration // between two writes; 0: the default
	maxMemory int64
	keyBytes  int // 0: 500

	nodes map[string]*jatah.Node
	addrs map[string]string
	hosts int
}

func inFleet(t *testing.T, keys int, play func(*fleet)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{T: t, cluster: testnode.NewCluster(t, 1), dir: dir, keys: keys, nodes: map[string]*jatah.Node{},
			addrs: map[string]string{}}
		f.cluster.SetConditions(simnet.Conditions{DelayMin: 250 * time.Microsecond, DelayMax: 500 * time.Microsecond})
		play(f)
	})
}

// start starts nodes together, and returns when all are ready.
func (f *fleet) start(names ...string) {
	first := f.hosts + 1
	for _, name := range names {
		f.hosts++
		f.addrs[name] = testnode.Addr(f.hosts)
	}
	seeds := slices.Collect(maps.Values(f.addrs))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			_, err := f.cluster.TryOpen(first+i, jatah.Config{Node: name, Join: seeds,
				Secret: []byte("0123456789abcdef0123456789abcdef"), Limits: []jatah.Limit{daily}, StateDir: f.dir,
				StateInterval: f.interval, MaxMemory: f.maxMemory})
			if err != nil {
				f.Error(err)
			}
		})
	}
	wg.Wait()
	if f.Failed() {
		f.FailNow()
	}
	for i, name := range names {
		f.nodes[name] = f.cluster.Node(first + i)
		testnode.WaitReady(f.T, f.nodes[name])
	}
}

// stop closes nodes, one after each gap. It returns the bytes that the fullest of them had at its end.
func (f *fleet) stop(gap time.Duration, names ...string) (most int64) {
	var wg sync.WaitGroup
	for _, name := range names {
		n := f.nodes[name]
		wg.Go(func() { n.Close() })
		time.Sleep(gap)
	}
	wg.Wait()
	most = f.fullest(names...)
	for _, name := range names {
		delete(f.nodes, name)
		delete(f.addrs, name)
	}
	return most
}

func (f *fleet) fullest(names ...string) (most int64) {
	for _, name := range names {
		most = max(most, f.nodes[name].Inspect().Stats().Memory.Used)
	}
	return most
}

func (f *fleet) key(i int) string { return fmt.Sprintf("%0*d", cmp.Or(f.keyBytes, 500), i) }

// each calls do for every key, at one node.
func (f *fleet) each(at string, do func(l *jatah.Limiter, key string)) {
	l, _ := f.nodes[at].Lookup(daily.Name)
	const workers = 100
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := w; i < f.keys; i += workers {
				do(l, f.key(i))
			}
		})
	}
	wg.Wait()
}

func (f *fleet) use(at string, tokens int64) {
	f.each(at, func(l *jatah.Limiter, key string) {
		if d := l.Take(context.Background(), key, tokens); !d.OK {
			f.Errorf("Take = %v, want allowed", d)
		}
	})
	time.Sleep(300 * time.Millisecond)
}

func (f *fleet) wantUsed(at string, tokens int64) {
	f.Helper()
	var mu sync.Mutex
	wrong := 0
	f.each(at, func(l *jatah.Limiter, key string) {
		st, err := l.Peek(context.Background(), key)
		mu.Lock()
		defer mu.Unlock()
		if err != nil || st.Remaining != 100-tokens {
			wrong++
		}
	})
	if wrong > 0 {
		f.Errorf("%d of %d keys have not used %d tokens", wrong, f.keys, tokens)
	}
}

func (f *fleet) files(pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(f.dir, pattern))
	return names
}

// size is 0 for a file that does not exist.
func (f *fleet) size(name string) int64 {
	info, err := os.Stat(filepath.Join(f.dir, name))
	if err != nil {
		return 0
	}
	return info.Size()
}

var six = []string{"a", "b", "c", "d", "e", "f"}

func TestNodesThatStopTogetherKeepTheirOwnKeys(t *testing.T) {
	inFleet(t, 1000, func(f *fleet) {
		f.start(six...)
		f.use("a", 40)
		before := f.fullest(six...)
		if after := f.stop(10*time.Millisecond, six...); after > before*5/4 {
			f.Errorf("the fullest node had %d bytes, and %d at its end", before, after)
		}
		if err := os.Truncate(filepath.Join(f.dir, "a.state"), 100); err != nil {
			f.Fatal(err)
		}
		f.start(six...)
		f.wantUsed("a", 40)
	})
}

func TestFewerNodesWithNewNamesFindAllFiles(t *testing.T) {
	inFleet(t, 300, func(f *fleet) {
		f.start(six...)
		f.use("a", 40)
		if _, err := f.nodes["a"].Publish(f.Context(), perDay); err != nil {
			f.Fatal(err)
		}
		f.stop(0, six...)
		f.start("x", "y")
		f.wantUsed("x", 40)
		if _, ok := f.nodes["y"].Lookup(perDay.Name); !ok {
			f.Error("the published limit is gone")
		}
		f.stop(0, "x", "y")
		if left := f.files("*"); len(left) != 6 {
			f.Errorf("want a lock, keys and limits for each node, got %v", left)
		}
	})
}

func TestFewerNodesWithTheirOldNamesFindAllFiles(t *testing.T) {
	inFleet(t, 300, func(f *fleet) {
		f.start(six[:4]...)
		f.use("a", 40)
		f.stop(0, six[:4]...)
		f.start("a")
		f.wantUsed("a", 40)
		time.Sleep(time.Minute + statefile.Interval + time.Second)
		if left := f.files("*.state"); len(left) != 1 {
			f.Errorf("want one file, got %v", left)
		}
	})
}

// The former owner writes a file without the keys that it has handed off. Then the power fails.
func TestNewNodesSaveTheirKeysBeforeTheFormerOwnerForgetsThem(t *testing.T) {
	inFleet(t, 300, func(f *fleet) {
		secondWrite := time.Now().Add(2 * statefile.Interval)
		f.start("a")
		f.use("a", 40)
		time.Sleep(time.Until(secondWrite) - statefile.Interval + time.Second)
		f.start("b", "c", "d")
		time.Sleep(time.Until(secondWrite) + 500*time.Millisecond)
		afterCut := f.TempDir()
		if err := os.CopyFS(afterCut, os.DirFS(f.dir)); err != nil {
			f.Fatal(err)
		}
		f.stop(0, six[:4]...)
		f.dir = afterCut
		f.start(six[:4]...)
		f.wantUsed("a", 40)
	})
}

// Two nodes leave, and their disks go with them. The power fails long before the next interval.
func TestNodesSaveTheKeysThatTheyTakeOver(t *testing.T) {
	inFleet(t, 300, func(f *fleet) {
		f.interval = time.Hour
		f.start("a", "b", "c")
		time.Sleep(5 * time.Second)
		f.use("a", 40)
		f.stop(0, "c", "b")
		time.Sleep(3 * time.Second)
		afterCut := f.TempDir()
		saved, err := os.ReadFile(filepath.Join(f.dir, "a.state"))
		if err := errors.Join(err, os.WriteFile(filepath.Join(afterCut, "a.state"), saved, 0o600)); err != nil {
			f.Fatal(err)
		}
		f.stop(0, "a")
		f.dir = afterCut
		f.start("a")
		f.wantUsed("a", 40)
	})
}

// The files of a large cluster wait in the directory of one node. Most keys go to the other nodes.
func TestANodeHoldsFewOrphansAtATime(t *testing.T) {
	scale.SkipUnderRace(t)
	inFleet(t, 5000, func(f *fleet) {
		f.keyBytes = 1000
		names := append(six[:6:6], "g", "h")
		f.start(names...)
		f.use("a", 40)
		f.stop(0, names...)
		var largest int64
		for _, name := range names {
			largest = max(largest, f.size(name+".state"))
		}
		orphans := f.dir
		f.dir = f.TempDir()
		f.start("p", "q", "r", "s", "t")
		f.dir, f.interval, f.maxMemory = orphans, time.Second, 8<<20
		var most atomic.Int64 // the file has all that the node holds, and no count includes the copies
		ctx, stop := context.WithCancel(f.Context())
		defer stop()
		go func() {
			for ; ctx.Err() == nil; time.Sleep(f.interval) {
				most.Store(max(most.Load(), f.size("x.state")))
			}
		}()
		f.start("x")
		time.Sleep(8 * time.Second)
		held := most.Load() - f.size("x.state")
		if held > largest+f.maxMemory/4 {
			f.Errorf("the node held %d bytes of files, of which the largest has %d", held, largest)
		}
		f.wantUsed("p", 40)
	})
}

// The node that changes a limit has not seen the last definition, which is only in the file of another node.
func TestAnOldFileUndoesNoPublishedLimit(t *testing.T) {
	inFleet(t, 0, func(f *fleet) {
		publish := func(at string, burst int64) {
			l := perDay
			l.Burst = burst
			if _, err := f.nodes[at].Publish(f.Context(), l); err != nil {
				f.Fatal(err)
			}
		}
		other := f.TempDir()
		f.start("b")
		publish("b", 1)
		publish("b", 2)
		f.stop(0, "b")
		f.dir, other = other, f.dir
		f.start("a")
		publish("a", 3)
		f.dir = other
		f.start("b")
		time.Sleep(2 * time.Second)
		for name, n := range f.nodes {
			l, _ := n.Lookup(perDay.Name)
			if got := remaining(f.T, l, "k"); got != 3 {
				f.Errorf("%s has the burst %d", name, got)
			}
		}
	})
}
