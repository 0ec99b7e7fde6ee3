package cluster_test

// These tests check when the last of a few peers goes on by itself, and that it then admits no second budget.

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// spenders is how many keys have a budget, and halfBudget is half of each.
const spenders, halfBudget = 30, 50

// pastGrace is how long a key under fallback: wait may be unavailable after both of its copies were lost.
const pastGrace = 65 * time.Second

// budgetPeers are peers with a daily budget under fallback: wait.
type budgetPeers struct {
	*testnode.Cluster
	cfg      testnode.Config
	firewall *testnode.Firewall
}

// forEachLastPeer runs f once for each peer, because the leader and the others take different paths.
// The default scale has only the first, except under the race detector.
func forEachLastPeer(t *testing.T, size, expected int, f func(p *budgetPeers, last int, others []int)) {
	t.Parallel()
	cfg := testnode.Config{Join: testnode.Addrs(size), Expect: expected, Limits: []jatah.Limit{{Name: "budget",
		Rate: jatah.PerDay(2 * halfBudget), Algorithm: jatah.FixedWindow, Fallback: jatah.FallbackWait}}}
	for last := 1; last <= size && (last == 1 || scale.Pick(scale.Race, true)); last++ {
		synctest.Test(t, func(t *testing.T) {
			c := testnode.NewCluster(t, scale.FirstSeed())
			c.SetConditions(checked.LAN)
			p := &budgetPeers{c, cfg, c.NewFirewall(testnode.Rules{})}
			hosts := c.Add(size, cfg)
			time.Sleep(3 * time.Second)
			f(p, last, slices.Delete(hosts, last-1, last))
		})
	}
}

// spend takes half a budget of each key at each host, so many times or until it fails. It returns how many passed.
func (p *budgetPeers) spend(times int, hosts ...int) (passed int) {
	for key := range spenders {
		for _, host := range hosts {
			for n := 0; n < times && p.Take(host, "budget", fmt.Sprint(key), halfBudget).OK; n++ {
				passed++
			}
		}
	}
	return passed
}

func TestExpectHoldsBehindAFirewallThatRejects(t *testing.T) {
	scale.SkipIfQuick(t)
	forEachLastPeer(t, 3, 3, func(p *budgetPeers, last int, others []int) {
		p.spend(1, others[0])
		time.Sleep(time.Second)
		p.firewall.Set(testnode.Rules{FailsDial: func(from, to string) error {
			if behind := testnode.Addr(last); (from == behind) != (to == behind) {
				return syscall.ECONNREFUSED
			}
			return nil
		}})
		p.Isolate(last)
		time.Sleep(5 * time.Second)
		expect.Equal(p.T, "half budgets on both sides", p.spend(3, last, others[0]), spenders)

		p.firewall.Set(testnode.Rules{})
		p.Net.Heal()
		time.Sleep(20 * time.Second)
		limittest.WantOK(p.T, "after the firewall has gone", p.Take(last, "budget", "new", 1))
	})
}

func TestALoneSurvivorServesWithoutExpect(t *testing.T) { loneSurvivorServes(t, 3, 0) }

func TestOneOfTwoPeersSurvivesWithExpect2(t *testing.T) { loneSurvivorServes(t, 2, 2) }

func loneSurvivorServes(t *testing.T, size, expected int) {
	testnode.NeedUDP(t, "a refused connection proves no crash of a node that needs a tunnel")
	forEachLastPeer(t, size, expected, func(p *budgetPeers, last int, others []int) {
		for _, host := range others {
			p.Crash(host)
		}
		time.Sleep(pastGrace)
		expect.Equal(p.T, "keys that are served", p.spend(1, last), spenders)
	})
}

func TestOneReplacementEndsTheWaitOfALoneSurvivor(t *testing.T) {
	scale.SkipIfQuick(t)
	testnode.NeedUDP(t, "a refused connection proves no crash of a node that needs a tunnel")
	forEachLastPeer(t, 3, 3, func(p *budgetPeers, last int, others []int) {
		p.Kill(others...)
		time.Sleep(10 * time.Second)
		expect.Is(p.T, "a take at the survivor", p.Take(last, "budget", "new", 1).Err, jatah.ErrUnavailable)
		p.Open(others[0], p.cfg)
		time.Sleep(pastGrace)
		expect.Equal(p.T, "keys that are served", p.spend(1, last), spenders)
	})
}

func TestADrainToOnePeerKeepsTheCountsDespiteExpect(t *testing.T) {
	scale.SkipIfQuick(t)
	for name, together := range map[string]bool{"one by one": false, "together": true} {
		t.Run(name, func(t *testing.T) {
			forEachLastPeer(t, 3, 3, func(p *budgetPeers, last int, others []int) {
				p.spend(1, last)
				if together {
					p.StopTogether(0, others...)
				} else {
					p.Stop(others...)
				}
				time.Sleep(5 * time.Second)
				expect.Equal(p.T, "second halves of the budgets", p.spend(3, last), spenders)
			})
		})
	}
}
