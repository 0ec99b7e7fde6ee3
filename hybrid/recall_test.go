package hybrid

import (
	"bytes"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// TestIdleCreditIsCalledBack: a key of burst 5 that three nodes have used: what is left of the 5 can be spent through one of
// them when the others are idle, though each was given more than it asked for.
func TestIdleCreditIsCalledBack(t *testing.T) {
	for last := range 3 {
		for _, cost := range []int64{1, 2} {
			t.Run(fmt.Sprintf("node %d, cost %d", last, cost), func(t *testing.T) {
				w := quiet(t, 3, 0, slow(5))
				one := w.nodes[last]
				passed := int64(0)
				for _, n := range w.nodes {
					if n != one && n.ask("k", 1).OK {
						passed++
					}
				}
				w.sleep(sec)
				for range 5 {
					if one.ask("k", cost).OK {
						passed += cost
					}
				}
				if rest := 3 / cost * cost; passed != 2+rest {
					t.Errorf("%d tokens passed, want %d", passed, 2+rest)
				}
			})
		}
	}
}

// TestIdleCreditIsCalledBackTwice: of two tokens one is idle credit of a node, and another node asks for both. What calls it back is lost, or what brings it back:
// it is said again within the time for which the answer is put off.
func TestIdleCreditIsCalledBackTwice(t *testing.T) {
	for _, lost := range []string{"the call", "the return"} {
		for _, asker := range []string{"owner", "third"} {
			t.Run(lost+", "+asker, func(t *testing.T) {
				w := quiet(t, 3, 0, slow(5))
				k := w.keys[0]
				owner, idle := w.owner(k), w.others(k)
				one := map[string]*simNode{"owner": owner, "third": idle[1]}[asker]
				idle[0].ask(k, 3)
				w.sleep(sec)
				idle[0].hold(k, 1)
				link := [2]int{owner.id, idle[0].id}
				if lost == "the return" {
					link = [2]int{idle[0].id, owner.id}
				}
				w.cut[link] = true
				w.after(5*ms, func() { delete(w.cut, link) })
				if d := one.ask(k, 2); !d.OK {
					t.Errorf("refused while what is missing is idle credit: %+v", d)
				}
			})
		}
	}
}

// TestCreditOfAKeyUsedOnceGoesBackSoon: what a node was given beyond what it asked for, it holds while it is likely to be used: for 80 ticks if the key was used
// twice within such a time, be it from that credit or by asking again, and for 30 if not.
func TestCreditOfAKeyUsedOnceGoesBackSoon(t *testing.T) {
	for name, uses := range map[string][]int64{"once": {0}, "at once again": {0, 0}, "again after a second": {0, sec}, "again after 5 s": {0, 5 * sec}, "again after 20 s": {0, 20 * sec}} {
		t.Run(name, func(t *testing.T) {
			w := quiet(t, 3, 0, slow(100))
			k := w.keys[0]
			n := w.others(k)[0]
			for _, after := range uses {
				w.sleep(after)
				if !n.ask(k, 1).OK {
					t.Fatal("refused")
				}
				if n.credit(k) == 0 {
					n.hold(k, 5)
				}
			}
			held := 0
			for n.credit(k) > 0 && held < 200 {
				w.sleep(tick)
				held++
			}
			want := int(idleTicks)
			if name == "once" || name == "again after 20 s" {
				want = courtesyTicks
			}
			if held < want || held > want+3 {
				t.Errorf("held for %d ticks, want %d", held, want)
			}
			w.sleep(2 * tick)
			if pool, out := w.balance(k); !near(pool, float64(100-len(uses))) || out != 0 {
				t.Errorf("the pool has %v, and %v are out", pool, out)
			}
		})
	}
}

// TestCreditInUseIsFetched: two nodes use a key all the time and hold credit of it.
// A request at the third node that fits into what is left passes at once.
func TestCreditInUseIsFetched(t *testing.T) {
	for i := range 30 {
		last, seed := i%3, *firstSeed+uint64(i/3)
		t.Run(fmt.Sprintf("node %d, seed %d", last, seed), func(t *testing.T) {
			w := newWorld(t, seed, 3, 0, testSpec(5, 40), 1)
			w.start(3)
			w.sleep(sec)
			k := w.keys[0]
			one := w.nodes[last]
			for range 12 {
				for _, n := range w.nodes {
					if n != one {
						n.ask(k, 1)
					}
				}
				w.sleep(10 * ms)
			}
			if d := one.ask(k, 40-24); !d.OK {
				free, out := w.balance(k)
				t.Errorf("refused with %.1f in the pool and %.0f out: %+v", free, out, d)
			}
			if x := w.worst(); x > 1e-6 {
				t.Errorf("excess %.3f", x)
			}
		})
	}
}

// TestAllCreditComesBackWhenQuiet: a few seconds after the last request nothing is outstanding anywhere, no account has
// anything to say, and whatever is within the limit passes, at once and through any node.
func TestAllCreditComesBackWhenQuiet(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for _, pause := range []int64{20 * ms, 70 * ms} { // more and less than the limit
			s := testSpec(20, 40)
			s.Mode = m
			w := quiet(t, 3, 0, s)
			for i := range 400 {
				w.nodes[i%3].ask(w.keys[0], 1)
				w.sleep(pause)
			}
			w.quietAgain(w.keys[0])
		}
	})
}

// quietAgain checks a key of 20/s and burst 40 that was used until now.
func (w *world) quietAgain(k string) {
	t := w.t
	w.rest()
	for _, n := range w.nodes {
		if c := n.credit(k); c != 0 || len(n.e.active) != 0 {
			t.Errorf("%s holds %d and has %d active accounts", n.name, c, len(n.e.active))
		}
	}
	if pool, out := w.balance(k); out != 0 || !near(pool, 40) {
		t.Errorf("the pool has %.3f, and %.0f are out", pool, out)
	}
	for _, n := range w.nodes {
		if d := n.ask(k, 40); !d.OK {
			t.Errorf("%s: a full burst: %+v", n.name, d)
		}
		w.sleep(2*sec + 2*tick)
	}
	if x := w.worst(); x > 1e-6 {
		t.Errorf("excess %.3f", x)
	}
}

// TestOwnIdleCreditOfTheOwner: what the owner's own account holds is out for as long as it can be spent, however long it
// says nothing.
func TestOwnIdleCreditOfTheOwner(t *testing.T) {
	w := quiet(t, 3, 0, testSpec(2, 40))
	k := w.keys[0]
	o, n := w.owner(k), w.others(k)[0]
	o.ask(k, 1)
	w.sleep(tick)
	held := o.credit(k)
	if held == 0 {
		t.Fatal("no credit beyond what was asked")
	}
	w.sleep(4 * sec)
	if pool, out := w.balance(k); out != float64(held) || o.credit(k) != held || !near(pool+out, 40) {
		t.Errorf("the owner's account holds %d, was given %d; the pool has %.3f, %.0f are out", o.credit(k), held, pool, out)
	}
	o.takes(k, int(held))
	n.takes(k, 100)
	if x := w.worst(); x > 1e-6 {
		t.Errorf("excess %.3f", x)
	}
}

// TestCreditOfADeadLenderIsWrittenOff: TTL after the owner heard of it last. Until then the pool does not refill in its place,
// and afterwards it does.
func TestCreditOfADeadLenderIsWrittenOff(t *testing.T) {
	w := quiet(t, 3, 0, testSpec(10, 30))
	dead := w.others("k")[0]
	dead.ask("k", 20)
	w.sleep(tick / 2)
	dead.ask("k", 1)
	w.sleep(4 * sec) // full again, but for what is out
	held := float64(dead.credit("k"))
	if pool, out := w.balance("k"); held == 0 || out != held || !near(pool+out, 30) {
		t.Fatalf("the pool has %.3f, %.0f are out, %s holds %.0f", pool, out, dead.name, held)
	}
	dead.kill()
	w.sleep(2 * tick) // an idle holder renews its lease every second tick
	if _, out := w.balance("k"); out != held {
		t.Errorf("within TTL: %.0f are out, not %.0f", out, held)
	}
	w.sleep(6 * tick) // the owner waits for one and a half TTL
	pool, out := w.balance("k")
	if out != 0 || pool > 30-held+10*float64(4*tick)/float64(sec) {
		t.Errorf("after TTL: the pool has %.3f, %.0f are out", pool, out)
	}
	w.sleep(sec)
	if pool, _ := w.balance("k"); !near(pool, 30) {
		t.Errorf("the pool fills up to %.3f", pool)
	}
}

// TestOwnerThatForgotTheLedger: a report of credit that it never granted is answered with unknown and charges nothing; the
// node burns the credit, takes along what it owes, and goes on.
func TestOwnerThatForgotTheLedger(t *testing.T) {
	w := quiet(t, 3, 0, slow(100))
	n, o := w.others("k")[0], w.owner("k")
	n.ask("k", 10)
	n.hold("k", 5)
	w.sleep(2 * tick)
	a, _ := n.limit.lookup("k")
	gen, held := a.gen, a.left()
	forget := func() {
		p := o.e.parts[a.part]
		k := ledgerKey{o.limit, "k"}
		o.e.unstore(p, k, p.ledgers[k])
	}
	forget()
	w.sleep(3 * tick)
	if a.gen == gen || a.left() != 0 {
		t.Errorf("generation %d is %d, the credit of %d is %d", gen, a.gen, held, a.left())
	}
	if pool, out := w.balance("k"); out != 0 || !near(pool, 100) {
		t.Errorf("an old report took or added something: the pool has %.3f, %.0f are out", pool, out)
	}
	if d := n.ask("k", 30); !d.OK {
		t.Errorf("30 of 100: %+v", d)
	}
	w.sleep(2 * tick)
	if pool, out := w.balance("k"); !near(pool+out, 70) {
		t.Errorf("30 of 100 were used: the pool has %.3f, %.0f are out", pool, out)
	}
	// What is owed survives: it is charged by an owner that knows nothing of it, once.
	w.isolate(n)
	a.gain(-a.left() - 7)
	n.e.activate(a)
	forget()
	w.heal()
	w.sleep(10 * sec)
	if pool, out := w.balance("k"); !near(pool+out, 93) || a.left() < 0 {
		t.Errorf("7 are owed: the pool has %.3f, %.0f are out, the node has %d", pool, out, a.left())
	}
}

// mangled is a network that delivers every message three times, each copy with a delay of its own.
type mangled struct {
	*simNetwork
	spread int64
}

func (m *mangled) Send(to string, msg []byte) error {
	n := (*simNode)(m.simNetwork)
	w := n.w
	msg = bytes.Clone(msg)
	for range 3 {
		w.after(w.uniform(m.spread), func() { _ = m.simNetwork.Send(to, msg) })
	}
	return nil
}

func (m *mangled) Transfer(to string, msg []byte) error {
	n := (*simNode)(m.simNetwork)
	var err error
	for range 3 {
		err = m.simNetwork.Transfer(to, msg)
		n.w.after(n.w.uniform(m.spread), func() { _ = m.simNetwork.Transfer(to, msg) })
	}
	return err
}

// TestDoubledAndReorderedMessagesChangeNoBalance: the same script on a quiet network, and where each message arrives three
// times, in any order. In the end both know, to the token, what was admitted, charged and refunded. Where messages take longer
// than the ask timeout and up to half a lease, some credit is burnt, and none is made.
func TestDoubledAndReorderedMessagesChangeNoBalance(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for _, spread := range []int64{0, 20 * ms, 250 * ms} {
			s := Spec{Name: "api", Rate: bucket.Per(1, time.Hour), Burst: 10_000, Mode: m}
			w := newWorld(t, 3, 3, 1, s, 2)
			w.hook = func(e *Engine) {
				if spread > 0 {
					e.cfg.Network = &mangled{e.cfg.Network.(*simNetwork), spread}
				}
			}
			w.start(3)
			w.sleep(2 * sec)
			used := map[string]float64{}
			for i := range 600 {
				n, k, cost := w.nodes[w.rng.IntN(3)], w.keys[w.rng.IntN(2)], 1+w.rng.Int64N(5)
				switch i % 10 {
				case 8:
					n.charge(k, cost)
					used[k] += float64(cost)
				case 9:
					n.refund(k, 1)
					used[k]--
				default:
					if d := n.ask(k, cost); d.OK {
						used[k] += float64(cost)
					}
				}
				w.sleep(w.uniform(20 * ms))
				if i == 300 { // an owner changes in between
					w.revive(w.nodes[3])
				}
			}
			w.rest()
			w.rest()
			for _, k := range w.keys {
				if used[k] < 300 {
					t.Errorf("spread %v: only %.0f tokens of %s were used", time.Duration(spread), used[k], k)
				}
				pool, out := w.balance(k)
				off := pool - (10_000 - used[k])
				if spread > 2*tick && off < 0 {
					off = 0 // leases ran out on the way
				}
				if out != 0 || math.Abs(off) > 0.02 {
					t.Errorf("spread %v: %.0f tokens of %s were used, the pool has %.3f of 10 000, %.0f are out", time.Duration(spread), used[k], k, pool, out)
				}
			}
		}
	})
}

// TestDroppedAccountsAndLedgersAreNotMissed: everything that may be forgotten is forgotten at once, all the time. That lets
// nothing through, and leaves no debt.
func TestDroppedAccountsAndLedgersAreNotMissed(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		s := testSpec(20, 10)
		s.Mode = m
		w := newWorld(t, *firstSeed, 3, 0, s, 4)
		w.start(3)
		busy := true
		w.load(100, 3, func() bool { return busy && w.now/sec%3 != 0 })
		var dropped uint64
		var drop func()
		drop = func() {
			for _, n := range w.nodes {
				max := n.e.budget.MaxKeys()
				n.e.budget.SetMaxKeys(1) // nothing is kept that need not be
				n.e.sweepAccounts(n.clock(), 100)
				n.e.sweepLedgers(n.clock(), 100)
				n.e.budget.SetMaxKeys(max)
			}
			w.after(7*ms, drop)
		}
		drop()
		w.sleep(40 * sec)
		busy = false
		w.rest()
		w.rest()
		for _, n := range w.nodes {
			dropped += n.e.stats.swept.Load()
			if n.e.accounts.n > 0 || n.e.nledgers > 0 {
				t.Errorf("%s keeps %d accounts and %d ledgers", n.name, n.e.accounts.n, n.e.nledgers)
			}
		}
		if x := w.worst(); x > 1e-6 || dropped < 100 {
			t.Errorf("excess %.3f, %d accounts and ledgers were dropped", x, dropped)
		}
		for i, k := range w.keys {
			if d := w.nodes[i%3].ask(k, 10); !d.OK {
				t.Errorf("%s should be full: %+v", k, d)
			}
		}
	})
}

// TestNotRefusedWhileTheOwnerHasTokens: for longer than a tick and a round trip.
func TestNotRefusedWhileTheOwnerHasTokens(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for _, rate := range []bucket.Rate{bucket.Per(2, time.Second), bucket.Per(30, time.Second)} {
			s := Spec{Name: "api", Rate: rate, Burst: 6, Mode: m}
			w := newWorld(t, *firstSeed, 3, 0, s, 1)
			w.start(3)
			k, free := w.keys[0], int64(-1)
			var look func()
			look = func() {
				if pool, _ := w.balance(k); pool < 1 {
					free = -1
				} else if free < 0 {
					free = w.now
				}
				w.after(ms, look)
			}
			w.sleep(sec)
			look()
			refused := 0
			w.onDecision = func(n *simNode, _ string, d Decision) {
				if d.OK {
					return
				}
				refused++
				if pool, _ := w.balance(k); pool < 1 {
					free = -1
				}
				if since := w.now - free; free >= 0 && since > 11*tick/10+roundTrip {
					t.Errorf("%v: at %.3f s %s refuses a request of cost 1 while the owner had free tokens for %v: %+v", rate, float64(w.now)/float64(sec), n.name, time.Duration(since), d)
				}
			}
			w.load(40, 3, func() bool { return w.now/sec%5 != 0 })
			var back func()
			back = func() {
				n := w.nodes[w.rng.IntN(3)]
				if _, _, err := n.e.sync(n.clock(), n.limit, k, 1+w.rng.Int64N(3), 0); err != nil {
					t.Error(err)
				}
				n.settle()
				w.after(w.uniform(4*sec), back)
			}
			back()
			w.run(60 * sec)
			if refused < 100 {
				t.Errorf("%v: only %d requests were refused", rate, refused)
			}
		}
	})
}

// TestMemoryIsBounded under a flood of new keys. A key that is refused or in debt is not forgotten for a new one.
func TestMemoryIsBounded(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		s := slow(5)
		s.Mode = m
		w := newWorld(t, *firstSeed, 3, 0, s, 0)
		w.hook = func(e *Engine) { e.budget.SetMaxKeys(50) }
		w.start(3)
		w.sleep(sec)
		n := w.nodes[0]
		n.takes("refused", 10)
		n.ask("debt", 1)
		n.charge("debt", 20)
		overflowed := 0
		for i := range 5000 {
			if d := n.ask(fmt.Sprint("new-", i), 1); d.Err != nil || !d.OK {
				overflowed++
			}
			if i%10 == 0 {
				w.sleep(ms)
			}
			for _, o := range w.nodes {
				if o.e.accounts.n > 50 || o.e.nledgers > 50 || o.limit.keys.Len() > 50 {
					t.Fatalf("%s has %d accounts and %d ledgers", o.name, o.e.accounts.n, o.e.nledgers)
				}
			}
		}
		if overflowed == 0 {
			t.Error("50 slots held 5000 keys that do not refill")
		}
		for _, o := range w.nodes {
			for _, k := range []string{"refused", "debt"} {
				if d := o.ask(k, 1); d.OK {
					t.Errorf("%s lets %q through after the flood: %+v", o.name, k, d)
				}
			}
		}
		if pool, out := w.balance("debt"); !near(pool+out, -16) {
			t.Errorf("the debt of 16 is %.3f, with %.0f out", pool, out)
		}
	})
}

// TestSmallBurstsUseTheirRate: with a burst that is gone within a tick, what was granted refills from when its owner hears that
// it was spent. That must not wait for the tick: of a limit with a burst of 1 it would cost half.
func TestSmallBurstsUseTheirRate(t *testing.T) {
	for _, m := range []Mode{Hybrid, Strict} {
		for _, x := range []struct {
			rate, burst int64
			least       float64
		}{{10, 1, 0.95}, {50, 1, 0.9}, {50, 2, 0.95}, {50, 5, 0.98}, {200, 5, 0.97}} {
			l := workload{nodes: 5, rate: bucket.Per(x.rate, time.Second), burst: x.burst, seconds: 10,
				offered: func(int, int64) float64 { return 3 * float64(x.rate) / 5 }}
			if o := l.play(t, m, 0); o.utilization < x.least {
				t.Errorf("%v, %d/s with a burst of %d: %.3f of it was used", m, x.rate, x.burst, o.utilization)
			}
		}
	}
}
