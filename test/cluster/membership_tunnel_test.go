package cluster_test

// These tests run embedded peers behind a firewall that passes TCP, with no setting that tells them so.

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// udpRule reports whether a firewall drops a datagram.
type udpRule = func(from, to string, packet []byte) bool

func dropsNoUDP(string, string, []byte) bool        { return false }
func dropsAllUDP(string, string, []byte) bool       { return true }
func dropsLargeUDP(_, _ string, packet []byte) bool { return len(packet) > 1280-48 }

// walled is three peers behind a firewall.
type walled struct {
	*testnode.Cluster
	firewall *testnode.Firewall
}

// walledKeys is enough for each node to own some.
const walledKeys = 15

func behindFirewall(t *testing.T, rule udpRule, f func(w *walled)) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.NewCluster(t, scale.FirstSeed())
		c.SetConditions(checked.LAN)
		w := &walled{c, c.NewFirewall(testnode.Rules{DropsUDP: rule})}
		w.start(1, 2, 3)
		f(w)
	})
}

func (w *walled) drop(rule udpRule) { w.firewall.Set(testnode.Rules{DropsUDP: rule}) }

// start starts the nodes of some hosts at once. They must be ready within 5 s.
func (w *walled) start(hosts ...int) {
	w.T.Helper()
	began := time.Now()
	cfg := testnode.Config{Join: testnode.Addrs(3), Secret: []byte("0123456789abcdef"),
		Limits: []jatah.Limit{dailyOf("api", 12), dailyOf("big", 1000)}}
	testnode.Concurrently(len(hosts), func(i int) {
		_, err := w.TryEmbed(hosts[i], cfg)
		expect.Is(w.T, "Start", err, nil)
	})
	for _, node := range w.Nodes() {
		for ; node.Ready() != nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 5*time.Second {
				w.T.Fatalf("%s after 5 s: %v", node.Name(), node.Ready())
			}
		}
	}
}

// admits takes so many tokens of each key at each node, and checks how many pass for each key. No take may need the
// fallback, whose shares would add up to the limit even without a cluster.
func (w *walled) admits(prefix string, each, want int) {
	w.T.Helper()
	for key := range walledKeys {
		calls := w.Route("api").Send(fmt.Sprint(prefix, key), each*len(w.Hosts()), 0)
		if calls.Failed()+calls.ByFallback() > 0 {
			w.T.Fatalf("%.20s%d was decided without the owner: %+v", prefix, key, calls)
		}
		expect.Equal(w.T, fmt.Sprintf("admitted takes of %.20s%d", prefix, key), calls.Allowed(), want)
	}
}

// tunnels returns the doctor's notes about tunnels. It must find no problem.
func (w *walled) tunnels() (notes string) {
	w.T.Helper()
	for _, f := range diagnosisAt(w.T, w.Nodes()[0]).Findings {
		if !f.Note {
			w.T.Errorf("the doctor finds a problem: %+v", f)
		} else if f.Check == "tunnels" {
			notes += f.Problem
		}
	}
	return notes
}

func TestPeersShareALimitWhereverTCPWorks(t *testing.T) {
	t.Parallel()
	n1, n2, n3 := testnode.Addr(1), testnode.Addr(2), testnode.Addr(3)
	const all = "n1 ... reach n2 and n3, ... n2 ... reach n1 and n3, ... n3 ... reach n1 and n2,"
	type row struct {
		name  string
		rule  udpRule
		notes string
	}
	for _, c := range scale.Rows(1,
		row{"no UDP", dropsAllUDP, all},
		row{"an MTU of 1280", dropsLargeUDP, all},
		row{"nothing into n2", func(_, to string, _ []byte) bool { return to == n2 },
			"n1 ... reach n2, ... n2 ... reach n1 and n3, ... n3 ... reach n2,"},
		row{"one link, one way", func(from, to string, _ []byte) bool { return from == n1 && to == n3 },
			"n1 ... reach n3, ... n3 ... reach n1,"},
	) {
		t.Run(c.name, func(t *testing.T) {
			testnode.NeedUDP(t, "it has a firewall of its own")
			behindFirewall(t, c.rule, func(w *walled) {
				w.admits("first", 5, 12)
				time.Sleep(scale.Pick(5*time.Second, 2*time.Minute)) // beyond Grace
				w.admits("later", 5, 12)
				w.admits("first", 1, 0)
				if notes := w.tunnels(); !expect.InOrder(notes, c.notes) {
					w.T.Errorf("the doctor notes %q, want %q", notes, c.notes)
				}
			})
		})
	}
}

func TestCountsSurviveARollingRestartWithoutUDP(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	behindFirewall(t, dropsAllUDP, func(w *walled) {
		w.admits("k", 2, 6)
		for i := 1; i <= 3; i++ {
			w.Stop(i)
			w.start(i)
		}
		w.admits("k", 3, 6)
	})
}

func TestCountsSurviveACrashWithoutUDP(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	long := strings.Repeat("k", 200) // fills the packets to the backups
	for victim, rule := range []udpRule{dropsAllUDP, dropsAllUDP, dropsAllUDP, dropsLargeUDP} {
		victim = victim%3 + 1
		behindFirewall(t, rule, func(w *walled) {
			w.admits(long, 2, 6)
			time.Sleep(time.Second)
			w.Kill(victim)
			time.Sleep(checked.FailoverTime + time.Second)
			w.admits(long, 4, 6)
			w.start(victim)
			w.admits(long, 1, 0)
			w.admits("new", 5, 12)
		})
	}
}

// If the refusals proved deaths, each peer would form a cluster of its own, and give every key the whole limit.
func TestAProxyThatRestartsSplitsNoCluster(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	behindFirewall(t, dropsAllUDP, func(w *walled) {
		w.admits("k", 2, 6)
		time.Sleep(time.Second)
		refuse := func(string, string) error { return syscall.ECONNREFUSED }
		w.firewall.Set(testnode.Rules{DropsUDP: dropsAllUDP, FailsDial: refuse}) // TCP passes through the proxy
		w.firewall.CloseStreams()
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			for _, node := range w.Nodes() {
				if k := node.Inspect().Info().K; k != 3 {
					w.T.Fatalf("%s counts %d members, want 3", node.Name(), k)
				}
			}
		}
		w.drop(dropsAllUDP)
		time.Sleep(5 * time.Second)
		w.admits("k", 3, 6)
	})
}

func TestUDPBreaksAndHealsUnderLoad(t *testing.T) {
	scale.SkipIfSmall(t)
	testnode.NeedUDP(t, "UDP heals")
	t.Parallel()
	behindFirewall(t, dropsNoUDP, func(w *walled) {
		var passed [walledKeys]atomic.Int64
		var done atomic.Bool
		var users sync.WaitGroup
		for _, host := range w.Hosts() {
			users.Go(func() {
				for i := 0; !done.Load(); i++ {
					if w.Take(host, "big", fmt.Sprint("k", i%walledKeys), 1).OK {
						passed[i%walledKeys].Add(1)
					}
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		defer users.Wait()
		defer done.Store(true)
		for _, round := range []string{"a", "b"} {
			time.Sleep(3 * time.Second)
			w.drop(dropsAllUDP)
			time.Sleep(3 * time.Second)
			w.admits(round+"broken", 5, 12)
			w.drop(dropsNoUDP)
			w.admits(round+"healing", 5, 12)
			time.Sleep(10 * time.Second)
			expect.Equal(w.T, "notes about tunnels", w.tunnels(), "")
		}
		done.Store(true)
		time.Sleep(time.Second)
		for key := range passed {
			limittest.WantLeft(w.T, w.Limiter(1, "big"), fmt.Sprint("k", key), 1000-passed[key].Load())
		}
	})
}

// Where UDP works, a refused connection still ends the failover before the victim's lease would have expired.
func TestTunnelsDelayNoFailover(t *testing.T) {
	scale.SkipIfSmall(t)
	testnode.NeedUDP(t, "a refused connection must prove the crash")
	t.Parallel()
	for victim := 1; victim <= 3; victim++ {
		behindFirewall(t, dropsNoUDP, func(w *walled) {
			time.Sleep(3 * time.Second)
			began := time.Now()
			w.Crash(victim)
			for _, node := range w.Nodes() {
				for node.Inspect().Info().K != 2 && time.Since(began) < time.Minute {
					time.Sleep(5 * time.Millisecond)
				}
			}
			w.T.Logf("the failover of n%d took %v", victim, time.Since(began))
			expect.InRange(w.T, "time of the failover", time.Since(began), 0, checker.Lease*7/10)
		})
	}
}
