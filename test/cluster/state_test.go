package clustertest

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// stateful is a bubble whose nodes keep their state, each in a directory of its own.
func stateful(t *testing.T, limit jatah.Limit, keys int, f func(b *bubble, dir string)) {
	dir := t.TempDir()
	inBubble(t, 1, limit, keys, func(b *bubble) {
		b.tune = func(c *jatah.Config) { c.StateDir = filepath.Join(dir, c.Node) }
		f(b, dir)
	})
}

func (h *host) stateFile(dir string) string { return filepath.Join(dir, h.name, h.name+".state") }

// crashAll ends all processes at once, like a power failure. The files stay as they are.
func (b *bubble) crashAll(dir string) {
	b.t.Helper()
	files := map[string][]byte{}
	var ended []<-chan struct{}
	for _, h := range b.up() {
		data, err := os.ReadFile(h.stateFile(dir))
		if err != nil {
			b.t.Fatal(err)
		}
		files[h.stateFile(dir)] = data
		h.life.Store(nil)
		ended = append(ended, b.nodes.Crash(h.number))
	}
	for _, done := range ended {
		<-done // the node has released its lock
	}
	for name, data := range files {
		if err := os.WriteFile(name, data, 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
}

// stopAll ends all processes in good order: one after the other, or all at the same time.
func (b *bubble) stopAll(together bool) {
	var ended sync.WaitGroup
	for _, h := range b.up() {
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
func (b *bubble) startAll(apart time.Duration) {
	b.t.Helper()
	for _, h := range b.hosts {
		h.open()
		time.Sleep(apart)
	}
	b.together(time.Minute, len(b.hosts))
}

// use takes the given number of tokens from each key, at all nodes in turn.
func (b *bubble) use(n int) {
	b.t.Helper()
	up := b.up()
	for _, key := range b.keys {
		for i := range n {
			if d := up[i%len(up)].take(key, 1); !d.OK {
				b.t.Fatalf("%s: token %d of %d: got %v, want allowed", key, i, n, d)
			}
		}
	}
}

// drain takes all that is left of each key, and checks how much was admitted in all.
func (b *bubble) drain(least, most int64) {
	b.t.Helper()
	for range 4 {
		for _, key := range b.keys {
			for _, h := range b.up() {
				for h.take(key, 1).OK {
				}
			}
		}
		time.Sleep(200 * time.Millisecond) // escrow that another node holds comes back
	}
	for _, key := range b.keys {
		if n := b.admitted(key); n < least || n > most {
			b.t.Errorf("%s: %d tokens were admitted in all, want %d to %d", key, n, least, most)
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
				stateful(t, limit, 12, func(b *bubble, dir string) {
					b.start(3)
					b.use(50)
					time.Sleep(14 * time.Second) // escrow is back, and all is on disk
					if how.crash {
						b.crashAll(dir)
					} else {
						b.stopAll(how.together)
					}
					time.Sleep(30 * time.Second)
					b.startAll(how.apart)
					least := int64(100)
					if limit.Mode == jatah.Split {
						least = 94 // each share loses its fraction
					}
					b.drain(least, 100)
					if x := b.overAdmission(); x > tolerance {
						t.Errorf("over-admission %v", x)
					}
					b.keys = []string{"never used", "nor this"}
					b.drain(least, 100)
				})
			})
		})
	}
}

// The first node that starts founds a cluster and serves, although the others have most of the records.
// Their records are charged when they come, once, on top of what was used meanwhile.
func TestLateStateFilesAreChargedOnce(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*bubble, string){
		"one after the other": func(b *bubble, _ string) { b.stopAll(false) },
		"all together":        func(b *bubble, _ string) { b.stopAll(true) },
		"power failure":       (*bubble).crashAll,
		"one is killed first": func(b *bubble, _ string) {
			b.hosts[1].crash()
			time.Sleep(time.Second)
			b.stopAll(true)
		},
	} {
		for _, algorithm := range scale.Rows(1, jatah.TokenBucket, jatah.FixedWindow) {
			limit := jatah.Limit{Name: "api", Algorithm: algorithm, Rate: daily.Rate, Mode: jatah.Strict,
				Fallback: jatah.FallbackWait}
			t.Run(name+", "+algorithm, func(t *testing.T) {
				stateful(t, limit, 12, func(b *bubble, dir string) {
					b.start(3)
					b.use(20)
					for range 2 {
						time.Sleep(6 * time.Second) // all is on disk
						stop(b, dir)
						for i, h := range b.hosts {
							h.open()
							b.together(2*time.Second, i+1)
							b.use(5)
						}
					}
					b.drain(100, 100)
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
		stateful(t, limit, 3, func(b *bubble, dir string) {
			b.start(3)
			b.use(30)
			time.Sleep(9 * time.Second)
			b.stopAll(true)
			b.startAll(0)
			b.use(30)
			time.Sleep(10 * time.Second)
			for range 2 {
				for _, h := range b.hosts { // rolling
					h.leave()
					time.Sleep(time.Second)
					h.open()
					b.together(time.Minute, 3)
					time.Sleep(time.Second)
				}
			}
			// One crashes with a full file, and comes back to a cluster that went on.
			h := b.hosts[1]
			old, err := os.ReadFile(h.stateFile(dir))
			if err != nil {
				t.Fatal(err)
			}
			h.crash()
			time.Sleep(2 * time.Second)
			if err := os.WriteFile(h.stateFile(dir), old, 0o600); err != nil {
				t.Fatal(err)
			}
			h.open()
			b.together(time.Minute, 3)
			time.Sleep(3 * time.Second)
			b.drain(100, 100)
		})
	})
}
