package cluster_test

// These tests run embedded peers behind a firewall that passes TCP, with no setting that tells them so.

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/checked"
	"github.com/jatah-io/jatah/test/kit/envelope"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/scale"
	"github.com/jatah-io/jatah/test/kit/substr"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// udpRule reports whether a firewall drops a datagram.
type udpRule func(from, to string, size int) bool

func dropsNoUDP(string, string, int) bool      { return false }
func dropsAllUDP(string, string, int) bool     { return true }
func dropsLargeUDP(_, _ string, size int) bool { return size > 1280-48 }

// walled is three peers behind a firewall.
type walled struct {
	*testnode.Cluster
	t    *testing.T
	rule atomic.Pointer[udpRule]

	refuses atomic.Bool // TCP passes through a proxy, which is down
	mu      sync.Mutex
	conns   []net.Conn
}

// walledKeys is enough for each node to own some.
const walledKeys = 15

func behindFirewall(t *testing.T, rule udpRule, f func(w *walled)) {
	synctest.Test(t, func(t *testing.T) {
		w := &walled{Cluster: testnode.NewCluster(t, scale.FirstSeed()), t: t}
		w.SetConditions(checked.LAN)
		w.drop(rule)
		w.start(1, 2, 3)
		f(w)
	})
}

func (w *walled) drop(rule udpRule) { w.rule.Store(&rule) }

type walledTransport struct {
	memberlist.Transport
	w    *walled
	addr string
}

func (t walledTransport) WriteTo(b []byte, to string) (time.Time, error) {
	if (*t.w.rule.Load())(t.addr, to, len(b)) {
		return time.Now(), nil
	}
	return t.Transport.WriteTo(b, to)
}

func (t walledTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	if t.w.refuses.Load() {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := t.Transport.DialTimeout(to, timeout)
	if err == nil {
		t.w.mu.Lock()
		defer t.w.mu.Unlock()
		t.w.conns = append(t.w.conns, conn)
	}
	return conn, err
}

// stopProxy closes all connections, and refuses new ones.
func (w *walled) stopProxy() {
	w.refuses.Store(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conn := range w.conns {
		_ = conn.Close()
	}
}

// start starts the nodes of some hosts at once. They must be ready within 5 s.
func (w *walled) start(hosts ...int) {
	w.t.Helper()
	began := time.Now()
	var starts sync.WaitGroup
	for _, i := range hosts {
		cfg := testnode.Config{
			Join: testnode.Addrs(3), Secret: []byte("0123456789abcdef"),
			Limits:    []jatah.Limit{{Name: "api", Rate: jatah.PerDay(12)}, {Name: "big", Rate: jatah.PerDay(1000)}},
			Transport: walledTransport{testnode.Transport(w.t, w.Net, testnode.Addr(i)), w, testnode.Addr(i)},
		}
		starts.Go(func() {
			_, err := w.TryEmbed(i, cfg)
			expect.Is(w.t, "Start", err, nil)
		})
	}
	starts.Wait()
	for _, node := range w.Nodes() {
		for ; node.Ready() != nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 5*time.Second {
				w.t.Fatalf("%s after 5 s: %v", node.Name(), node.Ready())
			}
		}
	}
}

func (w *walled) take(node *jatah.Node, limit, prefix string, key int) jatah.Decision {
	l, _ := node.Lookup(limit)
	return l.Take(w.t.Context(), fmt.Sprint(prefix, key), 1)
}

// admits takes so many tokens of each key at each node, and checks how many pass for each key. No take may need the
// fallback, whose shares would add up to the limit even without a cluster.
func (w *walled) admits(prefix string, each, want int) {
	w.t.Helper()
	for key := range walledKeys {
		passed := 0
		for range each {
			for _, node := range w.Nodes() {
				d := w.take(node, "api", prefix, key)
				if d.Err != nil || (d.Source != jatah.SourceLocal && d.Source != jatah.SourceOwner) {
					w.t.Fatalf("%s has decided for %.20s%d without the owner: %+v", node.Name(), prefix, key, d)
				}
				if d.OK {
					passed++
				}
			}
		}
		expect.Equal(w.t, fmt.Sprintf("admitted takes of %.20s%d", prefix, key), passed, want)
	}
}

// tunnels returns the doctor's notes about tunnels. It must find no problem.
func (w *walled) tunnels() (notes string) {
	w.t.Helper()
	for _, f := range diagnosisAt(w.t, w.Nodes()[0]).Findings {
		if !f.Note {
			w.t.Errorf("the doctor finds a problem: %+v", f)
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
		row{"nothing into n2", func(_, to string, _ int) bool { return to == n2 },
			"n1 ... reach n2, ... n2 ... reach n1 and n3, ... n3 ... reach n2,"},
		row{"one link, one way", func(from, to string, _ int) bool { return from == n1 && to == n3 },
			"n1 ... reach n3, ... n3 ... reach n1,"},
	) {
		t.Run(c.name, func(t *testing.T) {
			testnode.NeedUDP(t, "it has a firewall of its own")
			behindFirewall(t, c.rule, func(w *walled) {
				w.admits("first", 5, 12)
				time.Sleep(scale.Pick(5*time.Second, 2*time.Minute)) // beyond Grace
				w.admits("later", 5, 12)
				w.admits("first", 1, 0)
				if notes := w.tunnels(); !substr.InOrder(notes, c.notes) {
					w.t.Errorf("the doctor notes %q, want %q", notes, c.notes)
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
			expect.Is(w.t, "Close", w.Node(i).Close(), nil)
			<-w.Crash(i)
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
			<-w.Crash(victim)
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
		w.stopProxy()
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			for _, node := range w.Nodes() {
				if k := node.Inspect().Info().K; k != 3 {
					w.t.Fatalf("%s counts %d members, want 3", node.Name(), k)
				}
			}
		}
		w.refuses.Store(false)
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
		for _, node := range w.Nodes() {
			users.Go(func() {
				for i := 0; !done.Load(); i++ {
					if w.take(node, "big", "k", i%walledKeys).OK {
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
			expect.Equal(w.t, "notes about tunnels", w.tunnels(), "")
		}
		done.Store(true)
		time.Sleep(time.Second)
		big, _ := w.Node(1).Lookup("big")
		for key := range passed {
			state, err := big.Peek(w.t.Context(), fmt.Sprint("k", key))
			expect.Is(w.t, "Peek", err, nil)
			expect.Equal(w.t, fmt.Sprint("tokens of k", key), state.Remaining, 1000-passed[key].Load())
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
			w.t.Logf("the failover of n%d took %v", victim, time.Since(began))
			expect.InRange(w.t, "time of the failover", time.Since(began), 0, envelope.Lease*7/10)
		})
	}
}
