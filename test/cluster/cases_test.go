package clustertest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Tests that use up tokens have so slow a rate that less than one token refills.

// slow is a limit of n tokens of which none comes back during a test.
func slow(n int64, mode jatah.Mode, fb jatah.Fallback) jatah.Limit {
	return jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: n, Mode: mode, Fallback: fb}
}

// takes sends n takes, and counts what was admitted.
func (h *host) takes(key string, n int) (ok int64) {
	for range n {
		if h.take(key, 1).OK {
			ok++
		}
	}
	return ok
}

// fallbacks are the two fallbacks with a bounded over-admission.
var fallbacks = []jatah.Fallback{jatah.FallbackShare, jatah.FallbackWait}

// modes runs a test in auto mode, and at a larger scale also in strict mode.
func modes(t *testing.T, f func(t *testing.T, mode jatah.Mode)) {
	for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
		t.Run(mode.String(), func(t *testing.T) { f(t, mode) })
	}
}

// A node that left in good order comes back elsewhere under its name.
func TestNameComesBackAtAnotherAddress(t *testing.T) {
	inBubble(t, 1, slow(50, jatah.Auto, jatah.FallbackShare), 8, func(b *bubble) {
		var log testlog.Log
		b.tune = func(c *jatah.Config) { c.Logger = log.Logger() }
		b.start(3)
		old := b.hosts[1]
		old.leave()
		time.Sleep(time.Second)
		again := &host{b: b, number: 99, name: old.name, addr: testnode.Addr(99), weight: 1}
		b.hosts[1] = again
		again.open()
		took := b.within(5*time.Second, "n2 is alive at its new address everywhere", func() bool {
			for _, h := range b.up() {
				m := h.node().Inspect().Info().Members
				i := slices.IndexFunc(m, func(m inspect.MemberInfo) bool {
					return m.Name == "n2" && m.State == inspect.Alive && m.Addr == again.addr
				})
				if i < 0 || h.alive() != 3 {
					return false
				}
			}
			return true
		})
		t.Logf("seen everywhere after %v", took)
		b.together(10*time.Second, 3)
		time.Sleep(time.Second)
		owned := 0
		for _, key := range b.keys {
			if b.owner(key) == again {
				owned++
			}
			for _, h := range b.hosts {
				if d := h.take(key, 1); !d.OK {
					t.Errorf("%s at %s: got %v, want allowed", key, h.name, d)
				}
			}
		}
		if owned == 0 {
			t.Error("the new n2 owns no key")
		}
		conflicts := regexp.MustCompile(`(?i)(conflict|name is taken).*`).FindAllString(log.String(), -1)
		if len(conflicts) > 1 {
			t.Errorf("logged conflicts = %q, want at most one", conflicts)
		}
	})
}

// A second live process with a name that is taken must not start, and must not disturb.
func TestSecondProcessOfANameIsRejected(t *testing.T) {
	inBubble(t, 1, slow(50, jatah.Auto, jatah.FallbackShare), 1, func(b *bubble) {
		b.start(2)
		owners := func() (s string) {
			for _, h := range b.up() {
				for _, m := range h.node().Inspect().Info().Members {
					s += fmt.Sprintln(h.name, m.Name, m.Addr, m.Incarnation, m.Partitions, m.State)
				}
			}
			return s
		}
		before := owners()
		second := &host{b: b, number: 99, name: "n2"}
		begin := b.now()
		_, err := second.try()
		expect.InRange(t, "time until the rejection", b.now()-begin, 0, 10*time.Second)
		if !strings.Contains(fmt.Sprint(err), "n2") || !strings.Contains(err.Error(), b.hosts[1].addr) {
			t.Errorf("got %v, want an error with the name and the address that holds it", err)
		}
		for range 20 {
			time.Sleep(time.Second)
			if now := owners(); now != before {
				b.t.Fatalf("members were\n%sand are\n%s", before, now)
			}
		}
	})
}

// An owner hangs for less than its lease, while the other two nodes get 200 requests each. Their pooled shares are
// the 98 tokens that the key has left, and they report that source. The owner charges these tokens when it is back.
func TestSilentOwnerIsReplacedByShares(t *testing.T) {
	for fb, want := range map[jatah.Fallback][2]int64{jatah.FallbackShare: {98, 0}, jatah.FallbackWait: {},
		jatah.FallbackDeny: {}, jatah.FallbackAllow: {200, 200}} {
		modes(t, func(t *testing.T, mode jatah.Mode) {
			t.Run(fb.String(), func(t *testing.T) {
				inBubble(t, 1, slow(100, mode, fb), 1, func(b *bubble) {
					b.start(3)
					key := b.keys[0]
					o := b.owner(key)
					others := b.others(o)
					for _, h := range others { // the nodes know the key, and hold escrow in mode auto
						h.take(key, 1)
					}
					time.Sleep(4 * time.Second)
					o.pause()
					time.Sleep(320 * time.Millisecond)
					var sources []jatah.Source
					b.notable = func(_ *host, _ string, d jatah.Decision) { sources = append(sources, d.Source) }
					for i, h := range others {
						if got := h.takes(key, 200); got != want[i] {
							t.Errorf("%s admits %d, want %d", h.name, got, want[i])
						}
						counted := h.node().Inspect().Stats().Unavailable
						l := h.node().Inspect().Stats().Limits[0]
						for _, source := range []jatah.Source{jatah.SourceShare, jatah.SourceDeny, jatah.SourceAllow} {
							counted += l.Allowed[source] + l.Denied[source]
						}
						if counted < 200 {
							t.Errorf("%s counts %d decisions by fallback, want 200", h.name, counted)
						}
					}
					expect.Equal(t, "sources besides the fallback", slices.DeleteFunc(sources, isFallback), nil)
					expect.InRange(t, "the slowest decision", b.slowest, 0, 60*time.Millisecond)
					o.resume()
					b.together(30*time.Second, 3)
					time.Sleep(2 * time.Second)
					st, most := peek(b.t, others[0].limiter(), key), float64(100-b.admitted(key))
					if got := st.Balance + float64(st.Outstanding); fb != jatah.FallbackAllow && got > most+0.01 {
						t.Errorf("the owner has %.2f tokens, want at most %.0f", got, most)
					}
				})
			})
		})
	}
}
