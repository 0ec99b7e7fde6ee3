package clustertest

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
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

// Two nodes take turns at one token per 30 s. The node that is not the owner must not answer from old knowledge.
func TestOneTokenIsSpentOnceWhicheverNodeGetsTheRequest(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := jatah.Limit{Name: "api", Rate: jatah.Per(1, 30*time.Second), Burst: 1, Mode: mode}
		inBubble(t, 1, limit, 1, func(b *bubble) {
			b.start(2)
			for i := range 30 {
				key := fmt.Sprint("k", i%4) // several, so that both nodes own some
				for j := range 8 {
					h := b.hosts[(i+j)%2]
					if d := h.take(key, 1); d.OK && d.Remaining != 0 ||
						!d.OK && (d.Remaining != 0 || d.RetryAfter > 30*time.Second) {
						t.Errorf("%s %s: %+v", h.name, key, d)
					}
				}
				time.Sleep(100 * time.Millisecond)
			}
			for i := range 4 {
				if n := b.admitted(fmt.Sprint("k", i)); n != 1 {
					t.Errorf("key k%d: %d admitted, want 1", i, n)
				}
			}
		})
	})
}

// The owner of a key is killed after 8 of 10 tokens were used. Every node then finds exactly 2.
func TestCrashedOwnerLeavesWhatIsLeft(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		for _, fb := range fallbacks {
			t.Run(fb.String(), func(t *testing.T) {
				inBubble(t, 1, slow(10, mode, fb), 1, func(b *bubble) {
					b.start(3)
					key := b.keys[0]
					for i := range 8 {
						if d := b.hosts[i%3].take(key, 1); !d.OK {
							t.Errorf("request %d: %+v", i, d)
						}
						time.Sleep(500 * time.Millisecond)
					}
					time.Sleep(9 * time.Second) // escrow has come back
					o := b.owner(key)
					o.crash()
					time.Sleep(time.Second)
					for i := range 20 {
						b.others(o)[i%2].take(key, 1)
						time.Sleep(200 * time.Millisecond)
					}
					if n := b.admitted(key); n != 10 {
						t.Errorf("%d admitted of 10; %v", n, b.bySource)
					}
					if b.slowest > 60*time.Millisecond {
						t.Errorf("a decision took %v", b.slowest)
					}
				})
			})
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
					if i := slices.IndexFunc(sources, func(s jatah.Source) bool {
						return s == jatah.SourceLocal || s == jatah.SourceOwner
					}); i >= 0 {
						t.Errorf("decision %d says %v", i, sources[i])
					}
					if b.slowest > 60*time.Millisecond {
						t.Errorf("a decision took %v", b.slowest)
					}
					o.resume()
					b.together(30*time.Second, 3)
					time.Sleep(2 * time.Second)
					st, err := others[0].life.Load().lim.Peek(b.t.Context(), key)
					if spent := b.admitted(key); err != nil ||
						fb != jatah.FallbackAllow && float64(100-spent) < st.Balance+float64(st.Outstanding)-0.01 {
						t.Errorf("%d of 100 were spent, but the owner's books say %+v, %v", spent, st, err)
					}
				})
			})
		})
	}
}

// A node alone has nobody to report to.
func TestNodeAloneKeepsNothingToReport(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000), Burst: 1000}
	inBubble(t, 1, limit, 1, func(b *bubble) {
		b.start(1)
		b.generate()
		b.offer(3000)
		for range 20 {
			time.Sleep(time.Second)
			s := b.hosts[0].node().Inspect().Stats()
			if s.HotKeys > 1 || s.Forward.InFlight > 0 || s.Forward.TimedOut > 0 || s.Overflows > 0 || s.Debt > 0 {
				t.Errorf("%+v", s)
			}
		}
		b.offer(0)
		time.Sleep(9 * time.Second) // idle escrow goes back after 8 s
		if s := b.hosts[0].node().Inspect().Stats(); s.HotKeys != 0 {
			t.Errorf("%d keys have something to report", s.HotKeys)
		}
		if n := b.admitted("key-0"); n < 20*1000*98/100 || b.overAdmission() > tolerance {
			t.Errorf("%d admitted in 20 s, over-admission %v", n, b.overAdmission())
		}
	})
}

// A node that left in good order comes back elsewhere under its name.
func TestNameComesBackAtAnotherAddress(t *testing.T) {
	inBubble(t, 1, slow(50, jatah.Auto, jatah.FallbackShare), 8, func(b *bubble) {
		var lines lines
		b.tune = func(c *jatah.Config) { c.Logger = slog.New(slog.NewTextHandler(&lines, nil)) }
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
					t.Errorf("%s at %s: %+v", key, h.name, d)
				}
			}
		}
		if owned == 0 {
			t.Error("the new n2 owns no key")
		}
		if n := lines.count("conflict", "name is taken"); n > 1 {
			t.Errorf("%d lines about a conflict:\n%s", n, lines.String())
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
		if took := b.now() - begin; err == nil || !strings.Contains(err.Error(), `n2`) ||
			!strings.Contains(err.Error(), b.hosts[1].addr) || took > 10*time.Second {
			t.Errorf("after %v: %v; want within 10 s an error with the name and the address that holds it", took, err)
		}
		for range 20 {
			time.Sleep(time.Second)
			if now := owners(); now != before {
				b.t.Fatalf("members were\n%sand are\n%s", before, now)
			}
		}
	})
}

// A partition outlasts grace, so each side allows the whole limit. The use of both sides counts afterwards.
func TestLongPartitionHealsAndCountsBothSides(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := slow(10, mode, jatah.FallbackShare)
		inBubble(t, 1, limit, 1, func(b *bubble) {
			b.start(3)
			key := b.keys[0]
			left, right := b.hosts[:2], b.hosts[2]
			b.net.Partition([]string{left[0].addr, left[1].addr}, []string{right.addr})
			time.Sleep(10 * time.Second)
			a, c := left[0].takes(key, 12), right.takes(key, 12)
			if a != 10 || c < 3 || c > 4 {
				t.Errorf("%d and %d admitted, want 10 by the majority and a third of that by the other", a, c)
			}
			time.Sleep(15 * time.Second) // grace is over
			a += left[1].takes(key, 12)
			c += right.takes(key, 12)
			if a > 10 || c > 10 {
				t.Errorf("%d and %d admitted after grace, want at most 10 on each side", a, c)
			}
			t.Logf("admitted on each side: %d, %d", a, c)
			b.net.Heal()
			took := b.together(time.Minute, 3)
			t.Logf("together again after %v", took)
			time.Sleep(time.Second)
			if b.overAdmission() > 10 {
				t.Errorf("over-admission %v, at most the burst", b.overAdmission())
			}
			for _, h := range b.hosts {
				d := h.take(key, 1)
				if a+c >= 10 && (d.OK || d.Remaining != 0 || d.RetryAfter <= 0) {
					t.Errorf("%s: %+v after %d of 10 were admitted", h.name, d, a+c)
				}
			}
		})
	})
}

// Nodes agree on the state of a key, even if they were started at different times.
func TestNodesAgreeOnWaitsWithoutAgreeingOnTime(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(1), Burst: 10, Mode: mode}
		inBubble(t, 1, limit, 1, func(b *bubble) {
			b.add(3)
			for _, h := range b.hosts { // the clocks of nodes count from their starts
				h.open()
				time.Sleep(3700 * time.Millisecond)
			}
			b.together(30*time.Second, 3)
			key := b.keys[0]
			o := b.owner(key)
			begin := b.now()
			if got := b.others(o)[0].takes(key, 11); got != 10 {
				t.Errorf("%d admitted, want 10", got)
			}
			time.Sleep(30 * time.Second)
			for _, h := range b.hosts {
				d := h.take(key, 1)
				if left := time.Minute - (b.now() - begin); d.OK || (d.RetryAfter-left).Abs() > 200*time.Millisecond {
					t.Errorf("%s: %+v, want a wait of %v", h.name, d, left)
				}
				st, err := h.life.Load().lim.Peek(b.t.Context(), key)
				if left := 10*time.Minute - (b.now() - begin); err != nil || st.Remaining != 0 ||
					(st.ResetAfter-left).Abs() > 200*time.Millisecond {
					t.Errorf("%s: %+v, %v, want full in %v", h.name, st, err, left)
				}
			}
			time.Sleep(time.Minute + 200*time.Millisecond - (b.now() - begin))
			var got int64
			for _, h := range b.hosts {
				got += h.takes(key, 1)
			}
			if got != 1 {
				t.Errorf("%d admitted after a minute, want 1", got)
			}
		})
	})
}

// lines is a log that can be counted. It implements io.Writer.
type lines struct {
	mu  sync.Mutex
	all []string
}

var _ io.Writer = (*lines)(nil)

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(b))
	return len(b), nil
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.all, "")
}

func (l *lines) count(words ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.all {
		if slices.ContainsFunc(words, func(w string) bool { return strings.Contains(strings.ToLower(s), w) }) {
			n++
		}
	}
	return n
}
