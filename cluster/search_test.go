package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func (w *world) joining(name string, join ...string) Config {
	cfg := w.config(name)
	cfg.Join = join
	return cfg
}

func hostNames() *fakeDNS {
	return &fakeDNS{hosts: map[string][]string{
		"self": {"10.0.0.1", "fd00::1"}, "refuses": {"10.0.0.2", "fd00::2"}, "silent": {"10.0.0.3", "fd00::3"},
		"mute": {"10.0.0.4"}, "six": {"fd00::3"}, "all": {"10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::2", "fd00::3"},
	}}
}

func TestSeedQuorumCountsHosts(t *testing.T) {
	for join, want := range map[string]bool{
		"": true, "self": true, "self refuses": true, "self silent": false, "silent": false, "self six": true,
		"self refuses silent": true, "refuses silent": true, "all": true, "all mute": false,
		"self refuses unknown": true, "unknown": false,
	} {
		inBubble(t, func(t *testing.T, w *world) {
			for _, a := range []string{at(3), at(4), "[fd00::2]:7946", "[fd00::3]:7946"} {
				w.net.Isolate(a)
			}
			cfg := w.joining("n1", strings.Fields(join)...)
			cfg.Resolver = hostNames()
			begin := time.Now()
			n := w.start(1, cfg)
			expect.Equal(t, "SeedQuorum with the seeds "+join, n.View().SeedQuorum, want)
			if want {
				expect.InRange(t, "time of the start with the seeds "+join, time.Since(begin), 0, 250*time.Millisecond)
			}
			time.Sleep(absentTimeout + time.Second)
			if got := n.View().SeedQuorum; got != (want || join == "unknown") {
				t.Errorf("join %q: later, reached is %v", join, got)
			}
		})
	}
}

func TestSeedQuorumFollowsANetworkPartition(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.net.Isolate(at(3))
		w.within(20*time.Second, "n3 reaches nobody", func() bool { return !n3.View().SeedQuorum })
		if !n1.View().SeedQuorum {
			t.Error("the larger side has not reached its seeds")
		}
		w.crash(n1)
		w.crash(n2)
		w.net.Heal()
		w.within(time.Second, "the seeds refuse", func() bool { return n3.View().SeedQuorum })
	})
}

// lateDNS drops or fails the queries that arrive before a given time.
type lateDNS struct {
	*fakeDNS
	from   time.Time
	silent bool
}

func (d lateDNS) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if !time.Now().Before(d.from) {
		return d.fakeDNS.LookupNetIP(ctx, network, host)
	}
	if d.silent {
		<-ctx.Done()
	}
	return nil, errors.New("no name server")
}

func TestLateNameServer(t *testing.T) {
	for _, silent := range []bool{false, true} {
		for _, late := range []time.Duration{1010 * time.Millisecond, 20010 * time.Millisecond} {
			inBubble(t, func(t *testing.T, w *world) {
				cfg, from := w.joining("n1", "all"), time.Now().Add(late)
				cfg.Resolver = lateDNS{hostNames(), from, silent}
				n := w.start(1, cfg)
				w.within(time.Minute, "reached", func() bool { return n.View().SeedQuorum })
				if took := time.Since(from); took < 0 || took > 300*time.Millisecond {
					t.Errorf("silent %v for %v: reached %v after the server came", silent, late, took)
				}
			})
		}
	}
}

func TestNodesThatStartTogetherMeetAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var nodes []*node
		for i := 5; i > 0; i-- { // the only seed comes last
			nodes = append(nodes, w.start(i, w.joining(fmt.Sprint("n", i), at(1))))
		}
		w.awaitMembers(300*time.Millisecond, "n1 n2 n3 n4 n5", nodes...)
	})
}

func TestDeadMembersDoNotDelayAStart(t *testing.T) {
	for _, name := range []string{"n3", "n4"} {
		inBubble(t, func(t *testing.T, w *world) {
			_, _, n3 := w.three()
			if name == "n4" {
				w.net.Isolate(at(3))
			}
			w.crash(n3)
			begin := time.Now()
			w.start(4, w.config(name))
			expect.InRange(t, "time to start "+name, time.Since(begin), 0, 250*time.Millisecond)
		})
	}
}

func TestStartWaitsForAFarSeed(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.start(1, w.joining("n1"))
		w.set(simnet.Conditions{DelayMin: 150 * time.Millisecond, DelayMax: 150 * time.Millisecond})
		if _, err := w.try(3, w.joining("n1", at(1))); !errors.Is(err, errNameTaken) {
			t.Errorf("the only seed is far: got %v, want errNameTaken", err)
		}
		cfg := w.config("n1")
		cfg.Profile = WAN
		if _, err := w.try(4, cfg); !errors.Is(err, errNameTaken) {
			t.Errorf("another seed refuses first: got %v, want errNameTaken", err)
		}
	})
}
