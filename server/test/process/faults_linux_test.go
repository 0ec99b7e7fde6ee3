//go:build system

package process

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
	"github.com/jatah-io/jatah/test/kit/netlab"
)

func TestALossOfThirtyPercentKeepsTheLimit(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 3, []rule{{"strict", 50, 100, "strict", "wait"}, {"auto", 50, 100, "auto", "wait"}})
	var keys []string
	for _, l := range r.rules {
		keys = append(keys, r.keyOf(l, r.rng.IntN(3)))
	}
	r.apply(r.lab.Everywhere(0.3)...)
	var streams []*stream
	for i, l := range r.rules {
		streams = append(streams, r.load(l, keys[i], pressure{2, 15 * time.Millisecond}, r.every()...))
	}
	sleep(5 * time.Second)
	for _, m := range r.nodes {
		if m.server().findLog("this node has no lease") != nil { // a member without a lease is a lost owner
			r.losses = []loss{{0, time.Since(r.begin)}}
		}
	}
	for _, s := range streams {
		s.verify("loss of 30 %")
	}
	dropped := r.apply()
	t.Logf("%d packets dropped", dropped)
	if dropped == 0 {
		t.Error("no packet was dropped: there was no fault")
	}
}

// A partition in one direction between owner and forwarder, then in the other; then the
// owner apart from the others until they count it as failed.
func TestCutsShorterThanGrace(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 3, kinds())
	owner := r.rng.IntN(3)
	forwarder := r.except(owner)[r.rng.IntN(2)]
	busy := r.everyKind(owner)
	waitUsed(busy...)
	partition := func(name string, faults []netlab.Drop, lasts func()) {
		idle := r.idleKeys(owner)
		r.strike(func() { r.apply(faults...) })
		flashes := r.flash(idle, sudden, r.every()...)
		lasts()
		if dropped := r.apply(); dropped == 0 {
			t.Errorf("%s: no packet was dropped", name)
		}
		for _, s := range flashes {
			s.verify(name + ", full bucket")
		}
		r.waitWhole()
		waitUsed(busy...)
	}
	short := func() { sleep(envelope.Lease + time.Second) }
	partition("forwarder does not reach owner", []netlab.Drop{{From: forwarder + 1, To: owner + 1, Loss: 1}}, short)
	partition("owner does not reach forwarder", []netlab.Drop{{From: owner + 1, To: forwarder + 1, Loss: 1}}, short)
	partition("owner apart from two forwarders", r.isolation(owner), func() {
		for _, i := range r.except(owner) {
			r.waitAlive(r.nodes[i], 2)
		}
		r.waitAlive(r.nodes[owner], 1)
	})
	for _, s := range busy {
		s.verify("three partitions, saturated")
	}
}

func TestPausesOfOwnerAndAsker(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 3, kinds())
	owner := r.rng.IntN(3)
	forwarder := r.except(owner)[r.rng.IntN(2)]
	busy := r.everyKind(owner)
	waitUsed(busy...)
	// stop pauses a node. The running nodes get a flash of requests at once. All nodes get another flash, on other
	// keys, when the node wakes up. The node may decide these requests before it notices its pause.
	stop := func(name string, victim int, lasts func()) {
		atFault, atEnd := r.idleKeys(owner), r.idleKeys(owner)
		for _, k := range atEnd {
			// So that the victim holds escrow when it halts.
			for range 15 {
				r.nodes[victim].server().decided(k.rule.name, k.key)
			}
		}
		s := r.nodes[victim].server()
		before := paused([]*server{s})
		// The node resets connections whose time for a first request runs out in the pause.
		r.nodes[victim].down.Store(true)
		sleep(100 * time.Millisecond)
		r.strike(func() { s.signal(syscall.SIGSTOP) })
		flashes := r.flash(atFault, sudden, r.except(victim)...)
		lasts()
		r.web.CloseIdleConnections()
		r.nodes[victim].down.Store(false)
		last := r.flash(atEnd, salvo, victim)
		sleep(50 * time.Millisecond)
		s.signal(syscall.SIGCONT)
		for _, s := range last {
			s.press(sudden, r.except(victim)...)
		}
		wait(t, "the woken node saying so", func() bool { return paused([]*server{s}) > before })
		r.meant++
		sleep(700 * time.Millisecond)
		for _, s := range flashes {
			s.verify(name + ", full bucket")
		}
		for _, s := range last {
			s.verify(name + ", full bucket on waking")
		}
		r.waitWhole()
		waitUsed(busy...)
	}
	short := func() { sleep(envelope.Lease + time.Second) }
	stop("owner pauses", owner, short)
	stop("forwarder pauses", forwarder, short)
	stop("owner pauses beyond being declared dead", owner, func() {
		for _, i := range r.except(owner) {
			r.waitAlive(r.nodes[i], 2)
		}
	})
	for _, s := range busy {
		s.verify("three pauses, saturated")
	}
}

// The owner is killed and comes back under its name. In one case it was declared dead, and has another address. In the
// other case no member has noticed, and it has the same address.
func TestAKilledOwnerComesBackUnderItsName(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 3, kinds())
	owner := r.rng.IntN(3)
	busy := r.everyKind(owner)
	waitUsed(busy...)
	crash := func(name string, which int, meanwhile func()) {
		idle := r.idleKeys(owner)
		r.kill(owner)
		flashes := r.flash(idle, sudden, r.except(owner)...)
		meanwhile()
		r.bringBack(owner, which)
		sleep(time.Second)
		for _, s := range flashes {
			s.verify(name + ", full bucket")
		}
		r.waitWhole()
		waitUsed(busy...)
	}
	crash("owner is killed, declared dead, back at another address", 2, func() {
		for _, i := range r.except(owner) {
			r.waitAlive(r.nodes[i], 2)
		}
	})
	crash("owner is killed and back at once", 2, func() {})
	for _, s := range busy {
		s.verify("two crashes, saturated")
	}
}

// After grace, each side has the whole limit. When the partition heals, all nodes share one limit again.
func TestASplitLongerThanGrace(t *testing.T) {
	besideOthers(t)
	const grace = 5 * time.Second
	// The burst is small, so a doubled limit shows within seconds.
	rules := []rule{{"strict-wait", 30, 15, "strict", "wait"}, {"auto-wait", 30, 15, "auto", "wait"},
		{"auto-share", 30, 15, "auto", "share"}, {"auto-local", 30, 15, "auto", "local"}}
	r := startNetnsNodes(t, 3, rules, "--grace", grace.String()) // with expect, one of three would found no cluster
	loner := r.rng.IntN(3)
	sides := [][]int{{loner}, r.except(loner)}
	var streams [][]*stream // by limit and side
	for _, l := range rules {
		key := r.keyOf(l, r.rng.IntN(3))
		streams = append(streams, []*stream{r.load(l, key, steady, sides[0]...), r.load(l, key, steady, sides[1]...)})
	}
	r.strike(func() { r.apply(r.isolation(loner)...) })
	for _, side := range sides {
		for _, i := range side {
			r.waitAlive(r.nodes[i], len(side))
			r.nodes[i].server().waitTable(len(side))
		}
	}
	for _, both := range streams {
		waitUsed(both...)
	}
	if dropped := r.apply(); dropped == 0 {
		t.Error("no packet was dropped")
	}
	r.waitWhole()
	healed := time.Since(r.begin)
	sleep(3 * time.Second)
	for k, both := range streams {
		wait(t, "the limit being used as one", func() bool {
			return both[0].admittedInLast(2*time.Second)+both[1].admittedInLast(2*time.Second) >= 2*rules[k].rate*9/10
		})
	}
	for k, both := range streams {
		for side, s := range both {
			s.verify(fmt.Sprintf("split beyond grace, side of %d", len(sides[side])))
		}
		after := admittedFrom(both, healed)
		seconds := (max(both[0].last, both[1].last) - healed).Seconds()
		worst := overAdmission(t, "after a split beyond grace, both sides", rules[k], after, seconds, "")
		if bound := 1 + float64(r.unmeant()*rules[k].burst); worst.Tokens > bound {
			t.Errorf("%s: over-admission of %.2f tokens after all see each other again", rules[k].name, worst.Tokens)
		}
	}
}
