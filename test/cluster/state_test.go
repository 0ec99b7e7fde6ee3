package clustertest

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// stateful is a cluster whose nodes keep their state, each in a directory of its own.
func stateful(t *testing.T, limit jatah.Limit, keys int, f func(cc *checkedCluster, dir string)) {
	dir := t.TempDir()
	inCluster(t, 1, limit, keys, func(cc *checkedCluster) {
		cc.tune = func(c *jatah.Config) { c.StateDir = filepath.Join(dir, c.Node) }
		f(cc, dir)
	})
}

func (h *host) stateFile(dir string) string { return filepath.Join(dir, h.name, h.name+".state") }

// stateFiles returns the state files of the running nodes, by their paths.
func (cc *checkedCluster) stateFiles(dir string) map[string][]byte {
	files := map[string][]byte{}
	for _, h := range cc.up() {
		data, err := os.ReadFile(h.stateFile(dir))
		if err != nil {
			cc.t.Fatal(err)
		}
		files[h.stateFile(dir)] = data
	}
	return files
}

// kill ends processes at once. It puts their files back, because a node in a test still writes when it crashes.
func (cc *checkedCluster) kill(files map[string][]byte, hosts ...*host) {
	for _, h := range hosts {
		h.crash()
	}
	for _, h := range hosts {
		<-cc.nodes.Crash(h.number) // the node has released its lock
		for name, data := range files {
			if filepath.Base(name) == h.name+".state" {
				expect.Is(cc.t, "restoring "+name, os.WriteFile(name, data, 0o600), nil)
			}
		}
	}
}

// crashAll ends all processes at once, like a power failure. The files stay as they are.
func (cc *checkedCluster) crashAll(dir string) { cc.kill(cc.stateFiles(dir), cc.up()...) }

// stopAll ends all processes in good order: one after the other, or all at the same time.
func (cc *checkedCluster) stopAll(together bool) {
	var ended sync.WaitGroup
	for _, h := range cc.up() {
		if together {
			ended.Go(h.leave)
			continue
		}
		h.leave()
		time.Sleep(time.Second)
	}
	ended.Wait()
}

// startAll starts a process on each host, some time apart.
func (cc *checkedCluster) startAll(apart time.Duration) {
	cc.t.Helper()
	for _, h := range cc.hosts {
		h.open()
		time.Sleep(apart)
	}
	cc.together(time.Minute, len(cc.hosts))
}

// use takes the given number of tokens from each key, at all nodes in turn.
func (cc *checkedCluster) use(n int) {
	cc.t.Helper()
	up := cc.up()
	for _, key := range cc.keys {
		for i := range n {
			if d := up[i%len(up)].take(key, 1); !d.OK {
				cc.t.Fatalf("%s: token %d of %d: got %v, want allowed", key, i, n, d)
			}
		}
	}
}

// drain takes all that is left of each key, and checks how much was admitted in all.
func (cc *checkedCluster) drain(least, most int64) {
	cc.t.Helper()
	for range 4 {
		for _, key := range cc.keys {
			for _, h := range cc.up() {
				for h.take(key, 1).OK {
				}
			}
		}
		time.Sleep(200 * time.Millisecond) // escrow that another node holds comes back
	}
	for _, key := range cc.keys {
		if n := cc.admitted(key); n < least || n > most {
			cc.t.Errorf("%s: %d tokens were admitted in all, want %d to %d", key, n, least, most)
		}
	}
}

var daily = jatah.Limit{Name: "api", Rate: jatah.Per(100, 24*time.Hour), Burst: 100}

// allModes is like modes, and adds split mode at a larger scale.
func allModes(t *testing.T, f func(t *testing.T, limit jatah.Limit)) {
	for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict, jatah.Split) {
		t.Run(mode.String(), func(t *testing.T) {
			limit := daily
			limit.Mode = mode
			f(t, limit)
		})
	}
}

// A half-used daily quota survives every way of stopping and starting the whole cluster.
func TestQuotaOutlivesTheCluster(t *testing.T) {
	t.Parallel()
	ways := []struct {
		name     string
		crash    bool
		together bool
		apart    time.Duration
	}{
		{name: "one after the other"},
		{name: "all together, started apart", together: true, apart: 3 * time.Second},
		{name: "power failure", crash: true},
		{name: "one after the other, started apart", apart: 3 * time.Second},
		{name: "all together", together: true},
		{name: "power failure, started apart", crash: true, apart: 3 * time.Second},
	}
	for _, how := range scale.Rows(3, ways...) {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			allModes(t, func(t *testing.T, limit jatah.Limit) {
				if limit.Mode == jatah.Strict {
					limit.Fallback = jatah.FallbackWait
				}
				stateful(t, limit, 12, func(cc *checkedCluster, dir string) {
					cc.start(3)
					cc.use(50)
					if how.crash {
						time.Sleep(6 * time.Second) // all is on disk
						cc.crashAll(dir)
					} else {
						cc.stopAll(how.together)
					}
					time.Sleep(30 * time.Second)
					cc.startAll(how.apart)
					least := int64(100)
					if limit.Mode == jatah.Split {
						least = 94 // each share loses its fraction
					}
					cc.drain(least, 100)
					if x := cc.overAdmission(); x > tolerance {
						t.Errorf("over-admission %v", x)
					}
					cc.keys = []string{"never used", "nor this"}
					cc.drain(least, 100)
				})
			})
		})
	}
}

// The first node that starts founds a cluster and serves, although the others have most of the records.
// Their records are charged when they come, once, on top of what was used meanwhile.
func TestLateStateFilesAreChargedOnce(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*checkedCluster, string){
		"one after the other": func(cc *checkedCluster, _ string) { cc.stopAll(false) },
		"all together":        func(cc *checkedCluster, _ string) { cc.stopAll(true) },
		"power failure": func(cc *checkedCluster, dir string) {
			time.Sleep(5 * time.Second) // all is on disk
			cc.crashAll(dir)
		},
		"one is killed first": func(cc *checkedCluster, _ string) {
			cc.hosts[1].crash()
			time.Sleep(time.Second)
			cc.stopAll(true)
		},
	} {
		for _, algorithm := range scale.Rows(1, jatah.TokenBucket, jatah.FixedWindow) {
			limit := jatah.Limit{Name: "api", Algorithm: algorithm, Rate: daily.Rate, Mode: jatah.Strict,
				Fallback: jatah.FallbackWait}
			t.Run(name+", "+string(algorithm), func(t *testing.T) {
				stateful(t, limit, 12, func(cc *checkedCluster, dir string) {
					cc.start(3)
					cc.use(20)
					for range 2 {
						time.Sleep(time.Second)
						stop(cc, dir)
						for i, h := range cc.hosts {
							h.open()
							cc.together(2*time.Second, i+1)
							cc.use(5)
						}
					}
					cc.drain(100, 100)
				})
			})
		}
	}
}

// A state file counts only once. A rolling restart or a late node neither restores an old balance nor charges twice.
func TestOldStateStaysInThePast(t *testing.T) {
	t.Parallel()
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := daily
		limit.Mode = mode
		stateful(t, limit, 3, func(cc *checkedCluster, dir string) {
			cc.start(3)
			cc.use(30)
			cc.stopAll(true)
			cc.startAll(0)
			cc.use(30)
			time.Sleep(6 * time.Second) // all is on disk
			for range 2 {
				for _, h := range cc.hosts { // rolling
					h.leave()
					time.Sleep(time.Second)
					h.open()
					cc.together(time.Minute, 3)
					time.Sleep(time.Second)
				}
			}
			// One crashes with a full file, and comes back to a cluster that went on.
			h := cc.hosts[1]
			cc.kill(cc.stateFiles(dir), h)
			time.Sleep(2 * time.Second)
			h.open()
			cc.together(time.Minute, 3)
			time.Sleep(3 * time.Second)
			cc.drain(100, 100)
		})
	})
}
