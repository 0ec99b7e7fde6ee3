package cluster

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func stateless(cfg Config) Config {
	cfg.Stateless = true
	return cfg
}

// Stateless nodes know each other before the first round of gossip, without a stream between them.
func TestStatelessJoin(t *testing.T) {
	for _, secrets := range [][][]byte{nil, {secret('a', 32)}} {
		inBubble(t, func(t *testing.T, w *world) {
			all := []*node{w.start(1, w.standalone("n1", nil, secrets...))}
			for i := 2; i < 8; i++ {
				before := w.net.Stats().Dials
				all = append(all, w.start(i, stateless(w.standalone(fmt.Sprint("n", i), []string{at(1)}, secrets...))))
				time.Sleep(time.Millisecond)
				for _, n := range all {
					if got := n.View(); len(got.Members) != i {
						t.Errorf("%s sees %s, want %d members", got.Self, names(got), i)
					}
				}
				if got := w.net.Stats().Dials - before; got > 5 {
					t.Errorf("node %d joined with %d streams, want at most 5", i, got)
				}
			}
		})
	}
}

func TestStatelessMemberIsNeverLost(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var log testlog.Log
		cfg := w.joining("n1")
		cfg.Logger = log.Logger()
		n1 := w.start(1, cfg)
		n2, n3 := w.start(2, stateless(w.joining("n2", at(1)))), w.start(3, stateless(w.joining("n3", at(2))))
		w.net.Isolate(at(3))
		if err := n2.Leave(t.Context()); err != nil {
			t.Errorf("Leave() = %v, want nil", err)
		}
		w.crash(n2)
		time.Sleep(2 * time.Minute)
		w.wantMembers("n1", n1)
		w.wantLost("", n1)
		if log.Count(slog.LevelWarn) > 0 {
			t.Errorf("got the log:\n%swant no warning", &log)
		}
		w.net.Heal()
		w.awaitMembers(3*time.Second, "n1 n3", n1, n3)
	})
}

func TestStatelessNodesFindARestartedServer(t *testing.T) {
	for name, host := range map[string]int{"same address, not in Join": 1, "new address in DNS": 9} {
		inBubble(t, func(t *testing.T, w *world) {
			dns := &fakeDNS{hosts: map[string][]string{"all": {"10.0.0.1", "10.0.0.2", "10.0.0.3"}}}
			start := func(i int) *node {
				cfg := stateless(w.joining(fmt.Sprint("n", i), "all"))
				cfg.Resolver = dns
				return w.start(i, cfg)
			}
			n1, n2 := w.start(1, w.joining("n1")), start(2)
			_ = n1.Leave(t.Context())
			w.crash(n1)
			dns.mu.Lock()
			dns.hosts["all"][0] = "10.0.0.9"
			dns.mu.Unlock()
			time.Sleep(leftRetention + time.Minute)
			n3 := start(3)
			w.awaitMembers(100*time.Millisecond, "n2 n3", n2, n3)
			n1 = w.start(host, w.joining("n1"))
			w.within(5*time.Second, name, func() bool { return alive("n1 n2 n3", n1, n2, n3) })
		})
	}
}

func TestSeedQuorumIgnoresStatelessHosts(t *testing.T) {
	for want, silent := range map[bool][]int{false: {2}, true: {3, 4, 5}} {
		inBubble(t, func(t *testing.T, w *world) {
			n1 := w.start(1, w.joining("n1", at(2), at(3), at(4), at(5)))
			for i := 3; i <= 5; i++ {
				w.start(i, stateless(w.joining(fmt.Sprint("n", i), at(1))))
			}
			for _, i := range silent {
				w.net.Isolate(at(i))
			}
			time.Sleep(time.Minute)
			if got := n1.View().SeedQuorum; got != want {
				t.Errorf("SeedQuorum = %v without hosts %v, want %v", got, silent, want)
			}
		})
	}
}

// After a rotation, only the instances know the hash seed. A server can restart to adopt it, while they cannot.
func TestRestartedServerAdoptsTheSeedOfStatelessNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		n1 := w.start(1, w.standalone("n1", nil, a, b))
		n2 := w.start(2, stateless(w.standalone("n2", []string{at(1)}, b, a)))
		w.crash(n1)
		time.Sleep(time.Minute)
		n1 = w.start(1, w.standalone("n1", nil, b))
		w.within(5*time.Second, "the server yields", func() bool { return seedError(n1) != nil })
		n1 = w.start(1, w.standalone("n1", []string{seedError(n1).Addr}, b))
		w.awaitMembers(time.Second, "n1 n2", n1, n2)
	})
}
